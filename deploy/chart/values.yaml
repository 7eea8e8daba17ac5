# The image that "make images" builds as kvorum-VERSION-ARCH.tar.
image: kvorum
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: registry}]

# The number of members: an odd number, or 2 or 4 with a witness. Members join and leave
# automatically when it changes.
# Setting it to 0 pauses the cluster, which resumes with all of its members when you scale up again.
# A count set with kubectl scale is preserved until you change this value.
replicas: 3

# If set, only the first pods vote, and further ones join as learners that host logical clusters.
# It does not change the role of existing members. 0 means that all pods vote.
voters: 0

# The pod label with the zone over which logical clusters are spread. Kubernetes 1.35 and later copy
# topology.kubernetes.io/zone from the node to the pod.
zoneLabel: ""

# How long a terminating pod keeps serving while a store would lose its quorum without it.
canStopTimeoutSeconds: 60

# The user and group ID of the pods, or auto where the platform assigns them, as OpenShift does.
userID: 65532

# Creates several identically configured clusters in one release. For example, [alpha, beta] creates
# RELEASE-alpha and RELEASE-beta.
groups: []

# Whether members repair themselves and manage their quota: true, false or auto. With auto, it is on
# in a new cluster, and an existing cluster keeps its setting, also under "helm template".
autopilot: auto

# Whether one Kubernetes resource is kept from filling the store: true, false or auto. With auto,
# it is on in a new cluster, and an existing cluster keeps its setting. "helm template" and Argo CD
# cannot tell them apart and always turn it on.
kubernetesShares: auto

# Flags for kvorum serve. See docs/reference/configuration.md.
flags:
  auto-compaction-mode: periodic
  auto-compaction-retention: 1h

storage:
  # The volume claims are named NAME-POD. A restore uses a new name, so that the old volumes remain.
  name: data
  size: 8Gi
  class: "" # empty selects the default storage class, and "-" volumes without a class
  # Whether to Retain or Delete a member's volume on scale-down. With Delete, pause a cluster only
  # by setting replicas: 0 in these values: kubectl scale --replicas 0 would delete all of its data.
  whenScaled: Retain

# With a memory limit, such as limits: {memory: 1Gi}, a member keeps itself within 90% of that
# limit; see docs/operations/memory.md.
resources:
  requests: {cpu: 100m, memory: 256Mi}

# Placement of one member per node: ScheduleAnyway (preferred) or DoNotSchedule (required). Members
# are also spread evenly across zones where possible.
spread: ScheduleAnyway
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# The members' service account. For workload identity, see docs/operations/kubernetes.md.
serviceAccount:
  # An existing account to use. By default, the chart creates one for each cluster.
  name: ""
  # Annotations of the account that the chart creates, such as eks.amazonaws.com/role-arn.
  annotations: {}

# Additions to the members' pods, such as a credentials file, a CA bundle or an archive key.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The Service that clients connect to.
service:
  type: ClusterIP
  annotations: {}

# A NetworkPolicy that admits only the members to the peer port.
networkPolicy:
  enabled: false
  # The sources that may reach the client and metrics ports, such as [{podSelector: {}}] for this
  # namespace. An empty list admits all sources, even if another policy denies by default.
  clients: []

# Access to logical clusters; see docs/operations/logical-clusters.md.
logicalClusters:
  ports: [] # added to the Service, such as [24001, 24002]
  serverNames: [] # added to the certificate that cert-manager issues, such as ["*.kv.example.com"]

tls:
  # The members' certificate: a secret with tls.crt, tls.key and ca.crt, or one that
  # cert-manager issues. Without either, client connections are not encrypted.
  # docs/operations/kubernetes.md lists the required names. Do not give this secret to applications:
  # its key grants access to the peer port.
  secret: ""
  certManager:
    issuer: "" # the name of the issuer
    issuerKind: Issuer
    issuerGroup: "" # for an external issuer, such as awspca.cert-manager.io
  # Requires clients to present a certificate signed by ca.crt (mutual TLS).
  clientCertAuth: false
  # Whether the peer port requires mutual TLS: true, false, prepare or auto. With false, any pod can
  # act as a member, and read and change all data. With auto, it is on, except in an existing
  # cluster without certificates. To change it in a running cluster, first upgrade with prepare,
  # which installs the certificates without using them.
  peers: auto
  # A secret with a certificate from a separate CA for the peer port, so that the clients' CA cannot
  # issue a member's identity. By default, the peer port uses the members' certificate or, without
  # one, a certificate that Helm generates. "helm template" and Argo CD cannot generate it. To
  # replace it, set replicas to 0, delete the secret NAME-generated-peer, and set replicas again.
  peerSecret: ""
  # A secret with a client certificate (tls.crt, tls.key and ca.crt) for the load job. If
  # clientCertAuth is set and this is empty, the job uses the members' certificate.
  clientSecret: ""

# A secret whose key "user" holds root:PASSWORD. New members need it to join once authentication is
# enabled.
joinUserSecret: ""

# Continuous backup. Each cluster writes to its own prefix, NAMESPACE/NAME, under the backup
# location. See docs/operations/backup-and-restore.md.
archive:
  place: "" # the backup location, such as s3://BUCKET/PREFIX
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, passed as environment variables.
  # After a change, the pods must be restarted.
  secret: ""
  # Alternatively, a secret whose key "credentials" is an AWS shared credentials file. Members
  # pick up changes without a restart.
  credentialsFileSecret: ""

# A witness lets 2 or 4 members survive the loss of half of them. Set either location or
# existingClaim. See docs/operations/witness.md.
witness:
  location: "" # s3://BUCKET/PREFIX
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The witness and the archive use the
  # same credentials, so leave it empty if the archive has some.
  secret: ""
  # A ReadWriteMany claim whose storage does not depend on the members' nodes.
  existingClaim: ""

# Flags for kvorum hammer, such as {clients: 8, duration: 60s}. If set, a job runs a load test
# against the cluster and prints the results. Every helm upgrade starts a new job.
load: {}

# Resources for the Prometheus Operator and for Grafana's dashboard sidecar.
metrics:
  podMonitor: false
  rules: false
  # Labels by which the operator selects the PodMonitor and the rules, such as {release:
  # kube-prometheus-stack}.
  labels: {}
  dashboard: false
