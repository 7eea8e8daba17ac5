# Restores an archive to the first volume of a new cluster. It matches kvorum.yaml, or a chart
# release named "kvorum" in the namespace "default". Edit the four lines marked EDIT, then run:
#
#   kubectl apply -f deploy/kubernetes/restore.yaml
#   kubectl wait --for=condition=complete --timeout=1h job/kvorum-restore
#   kubectl apply -f deploy/kubernetes/kvorum.yaml
#
# The first member starts with the restored data, and the other members join it. The job never
# overwrites a volume that contains data. To keep the old cluster's volumes, replace "data" in both
# occurrences of the claim's name, and set the chart's storage.name to the same word.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-kvorum-0
  labels: {app: kvorum}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 8Gi}} # EDIT: the same size as in kvorum.yaml
---
apiVersion: batch/v1
kind: Job
metadata:
  name: kvorum-restore
spec:
  backoffLimit: 2
  template:
    spec:
      restartPolicy: Never
      # serviceAccountName: kvorum-archive
      securityContext:
        {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: restore
          image: kvorum # EDIT
          imagePullPolicy: IfNotPresent
          # EDIT: a secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. With workload
          # identity, remove envFrom and set serviceAccountName above.
          envFrom: [{secretRef: {name: kvorum-archive}}]
          args:
            - restore
            - --from=s3://BUCKET/PREFIX/default/kvorum # EDIT
            # - --at=2026-12-20T14:03:07Z              # defaults to the latest point in time
            - --all
            - --fence=false                            # true if the old cluster is given up
            # - --yes                                  # with --fence, once the old cluster is stopped
            # - --rehearsal                            # for a test
            - --data-dir=/data
            - --name=kvorum-0
            - --initial-cluster=kvorum-0=https://kvorum-0.kvorum-members.default.svc:2380
            - --initial-cluster-token=kvorum
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data-kvorum-0}}]
