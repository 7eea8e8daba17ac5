# Three members, generated from deploy/chart by "make generate". Build the image
# (make images), and set its name below. Create the certificate that protects the peer port, with
# your namespace in place of "default", and then the cluster:
#
#   openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 \
#     -subj /CN=kvorum-members -keyout tls.key -out tls.crt \
#     -addext 'subjectAltName=DNS:kvorum-members,DNS:*.kvorum-members.default.svc'
#   kubectl create secret generic kvorum-peer --from-file=tls.crt,tls.key,ca.crt=tls.crt
#   kubectl apply -f deploy/kubernetes/kvorum.yaml
#   kubectl exec kvorum-0 -- /kvorum status
#
# If the cluster already runs without that certificate, first apply a copy of this file in which
# both peer URLs start with http://, and wait for the rollout.
#
# Clients in the same namespace can connect to http://kvorum:2379. To scale the cluster:
#
#   kubectl scale statefulset kvorum --replicas 5
---
# On shutdown, a member reads the desired replica count to decide whether to leave the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kvorum
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kvorum
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [kvorum]
    verbs: [get]
  # A single pod does not bootstrap a cluster while the volume of a second one is retained.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [data-kvorum-1]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kvorum
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: kvorum}
subjects: [{kind: ServiceAccount, name: kvorum}]
---
apiVersion: v1
kind: Service
metadata:
  name: kvorum
  labels: {app: kvorum}
spec:
  type: ClusterIP
  selector: {app: kvorum}
  ports: [{name: client, port: 2379}]
---
# Headless service for the members' DNS names. Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: kvorum-members
  labels: {app: kvorum}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kvorum}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}, {name: metrics, port: 2381}]
---
# Preserves quorum while nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvorum
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: kvorum}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvorum
  labels: {app: kvorum}
  annotations:
    # The replica count last set through Helm. While it is unchanged, upgrades keep kubectl scale.
    helm-replicas: "3"
    # A terminating member waits this long for the decision of "kvorum status --can-stop".
    kvorum/can-stop-timeout: "60s"
spec:
  serviceName: kvorum-members
  replicas: 3
  podManagementPolicy: Parallel # the initial members wait for each other to bootstrap
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  selector: {matchLabels: {app: kvorum}}
  template:
    metadata:
      labels:
        app: kvorum
    spec:
      serviceAccountName: kvorum
      automountServiceAccountToken: true
      # Covers can-stop-timeout, and 20 s for leaving the cluster on a scale-down.
      terminationGracePeriodSeconds: 90
      securityContext:
        {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: kvorum}}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: kvorum}}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchExpressions: [{key: app, operator: In, values: ["kvorum"]}]}
      containers:
        - name: kvorum
          image: kvorum
          imagePullPolicy: IfNotPresent
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          args:
            - serve
            - --name=$(POD_NAME)
            - --data-dir=/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).kvorum-members.$(POD_NAMESPACE).svc:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(POD_NAME).kvorum-members.$(POD_NAMESPACE).svc:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster-token=kvorum
            # Members beyond this number join the existing cluster.
            - --bootstrap-expect=3
            - --discover=dns:kvorum-members
            - --statefulset=kvorum
            - --peer-cert-file=/peer-tls/tls.crt
            - --peer-key-file=/peer-tls/tls.key
            - --peer-trusted-ca-file=/peer-tls/ca.crt
            - --peer-client-cert-auth
            # The CA may also sign client certificates. Only the members' certificate has this name.
            - --peer-cert-allowed-hostname=$(POD_NAME).kvorum-members.$(POD_NAMESPACE).svc
            - "--auto-compaction-mode=periodic"
            - "--auto-compaction-retention=1h"
            - "--peer-skip-client-san-verification=true"
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 2, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 10, failureThreshold: 6}
          readinessProbe: {httpGet: {path: "/readyz?include=promoted&include=deleted_clusters", port: metrics}, periodSeconds: 2}
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: peer-tls, mountPath: /peer-tls, readOnly: true}
      volumes:
        - {name: peer-tls, secret: {secretName: kvorum-peer, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
