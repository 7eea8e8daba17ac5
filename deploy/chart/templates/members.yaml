{{- include "kvorum.check" . }}
{{- range $group := .Values.groups | default (list "") }}
{{- with dict "group" $group "Release" $.Release "Values" $.Values }}
{{- $name := include "kvorum.name" . }}
{{- $host := printf "$(POD_NAME).%s.$(POD_NAMESPACE).svc" (include "kvorum.members" .) }}
{{- $scheme := include "kvorum.scheme" . }}
{{- $secret := include "kvorum.secret" . }}
{{- $witness := include "kvorum.witness" . }}
{{- /* With --reuse-values, the values that an earlier chart did not have are missing. */}}
{{- $voters := get .Values "voters" | int }}
{{- include "kvorum.checkPeers" . }}
{{- $peers := include "kvorum.peers" . }}
{{- $peerScheme := eq $peers "true" | ternary "https" "http" }}
{{- $generated := include "kvorum.generated" . }}
{{- $peerSecret := or (get .Values.tls "peerSecret") $generated }}
{{- $peerTLS := empty $peerSecret | ternary "/tls" "/peer-tls" }}
{{- $canStop := hasKey .Values "canStopTimeoutSeconds" | ternary (get .Values "canStopTimeoutSeconds") 60 | int }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
  annotations:
    # The replica count last set through Helm. While it is unchanged, upgrades keep kubectl scale.
    helm-replicas: "{{ int .Values.replicas }}"
    # A terminating member waits this long for the decision of "kvorum status --can-stop".
    kvorum/can-stop-timeout: "{{ $canStop }}s"
spec:
  serviceName: {{ include "kvorum.members" . }}
  replicas: {{ include "kvorum.replicas" . }}
  podManagementPolicy: Parallel # the initial members wait for each other to bootstrap
  persistentVolumeClaimRetentionPolicy: {whenScaled: {{ include "kvorum.whenScaled" . }}, whenDeleted: Retain}
  selector: {matchLabels: {app: {{ $name }}}}
  template:
    metadata:
      labels:
        app: {{ $name }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "kvorum.account" . }}
      automountServiceAccountToken: true
      # Covers can-stop-timeout, and 20 s for leaving the cluster on a scale-down.
      terminationGracePeriodSeconds: {{ add 30 $canStop }}
      securityContext:
        {{ include "kvorum.user" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: {{ .Values.spread }}
          labelSelector: {matchLabels: {app: {{ $name }}}}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: {{ $name }}}}
      affinity: {{- include "kvorum.apart" . | nindent 8 }}
      containers:
        - name: kvorum
          image: {{ .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- with get .Values "zoneLabel" }}
            - {name: KVORUM_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}}
            {{- end }}
            {{- if eq (include "kvorum.autopilot" .) "if-new" }}
            - {name: KVORUM_AUTOPILOT_IF_NEW, value: "true"}
            {{- end }}
            {{- if eq (include "kvorum.shares" .) "true" }}
            - {name: KVORUM_KUBERNETES_SHARES, value: "true"}
            {{- end }}
            {{- with .Values.joinUserSecret }}
            - {name: KVORUM_JOIN_USER, valueFrom: {secretKeyRef: {name: {{ . }}, key: user}}}
            {{- end }}
            {{- if $secret }}
            # For kubectl exec {{ $name }}-0 -- /kvorum status
            - {name: KVORUM_ENDPOINTS, value: "https://localhost:2379"}
            {{- include "kvorum.client" . | nindent 12 }}
            {{- end }}
            {{- if .Values.archive.credentialsFileSecret }}
            - {name: AWS_SHARED_CREDENTIALS_FILE, value: /archive-credentials/credentials}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with or .Values.archive.secret .Values.witness.secret }}
          envFrom: [{secretRef: {name: {{ . }}}}]
          {{- end }}
          args:
            - serve
            - --name=$(POD_NAME)
            - --data-dir=/data
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --advertise-client-urls={{ $scheme }}://{{ $host }}:2379
            - --listen-peer-urls={{ $peerScheme }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ $peerScheme }}://{{ $host }}:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster-token={{ $name }}
            # Members beyond this number join the existing cluster.
            - --bootstrap-expect={{ max 1 (min (empty $witness | ternary 3 2) (int .Values.replicas) ($voters | default 3)) }}
            - --discover=dns:{{ include "kvorum.members" . }}
            - --statefulset={{ $name }}
            {{- with $voters }}
            - --statefulset-voters={{ . }}
            {{- end }}
            {{- if eq (include "kvorum.autopilot" .) "true" }}
            - --autopilot
            {{- end }}
            {{- if $secret }}
            - --cert-file=/tls/tls.crt
            - --key-file=/tls/tls.key
            {{- if .Values.tls.clientCertAuth }}
            - --trusted-ca-file=/tls/ca.crt
            - --client-cert-auth
            {{- end }}
            {{- end }}
            {{- if ne $peers "false" }}
            - --peer-cert-file={{ $peerTLS }}/tls.crt
            - --peer-key-file={{ $peerTLS }}/tls.key
            - --peer-trusted-ca-file={{ $peerTLS }}/ca.crt
            - --peer-client-cert-auth
            {{- if $generated }}
            # This CA has signed nothing else, so a peer's address needs no reverse DNS lookup.
            - --peer-skip-client-san-verification
            {{- end }}
            {{- if not (or (hasKey .Values.flags "peer-cert-allowed-cn") (hasKey .Values.flags "peer-cert-allowed-hostname")) }}
            # The CA may also sign client certificates. Only the members' certificate has this name.
            - --peer-cert-allowed-hostname={{ $host }}
            {{- end }}
            {{- end }}
            {{- with $witness }}
            - {{ printf "--witness=%s" . | quote }}
            {{- end }}
            {{- with .Values.archive.place }}
            {{- $place := splitn "?" 2 . }}
            - {{ printf "--archive=%s/%s/%s%s" (trimSuffix "/" $place._0) $.Release.Namespace $name (trimPrefix $place._0 .) | quote }}
            {{- end }}
            {{- range $flag, $value := .Values.flags }}
            - {{ include "kvorum.flag" (list $flag $value) }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 2, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 10, failureThreshold: 6}
          readinessProbe: {httpGet: {path: "/readyz?include=promoted&include=deleted_clusters{{ if $voters }}&exclude=non_learner{{ end }}", port: metrics}, periodSeconds: 2}
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: {{ include "kvorum.volume" . }}, mountPath: /data}
            {{- if $peerSecret }}
            - {name: peer-tls, mountPath: /peer-tls, readOnly: true}
            {{- end }}
            {{- if $secret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if .Values.archive.credentialsFileSecret }}
            - {name: archive-credentials, mountPath: /archive-credentials, readOnly: true}
            {{- end }}
            {{- if .Values.witness.existingClaim }}
            - {name: witness, mountPath: /witness}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or $secret $peerSecret .Values.archive.credentialsFileSecret .Values.witness.existingClaim .Values.extraVolumes }}
      volumes:
        {{- if $secret }}
        - {name: tls, secret: {secretName: {{ $secret }}, defaultMode: 0440}}
        {{- end }}
        {{- with $peerSecret }}
        - {name: peer-tls, secret: {secretName: {{ . }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.archive.credentialsFileSecret }}
        - name: archive-credentials
          secret: {secretName: {{ . }}, defaultMode: 0440, items: [{key: credentials, path: credentials}]}
        {{- end }}
        {{- with .Values.witness.existingClaim }}
        - {name: witness, persistentVolumeClaim: {claimName: {{ . }}}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: {{ include "kvorum.volume" . }}}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ eq . "-" | ternary (quote "") . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
{{- end }}
{{- end }}
