# Values that run Kvorum's etcd image in Bitnami's etcd chart, as a subchart of APISIX or Milvus.
# Set the registry, and read docs/getting-started/installers.md before you upgrade a release.
# For the etcd chart on its own, move the contents of "etcd" to the top level.
global:
  security:
    allowInsecureImages: true # the chart otherwise rejects images that are not Bitnami's
etcd:
  image:
    registry: registry.example.com
    repository: kvorum/etcd
    tag: 3.7.5-kvorum.0.9.0
  # The default probes and hooks run scripts that exist only in Bitnami's image.
  customLivenessProbe:
    httpGet: {path: /livez, port: client}
    timeoutSeconds: 5
    failureThreshold: 8
  customReadinessProbe:
    httpGet: {path: /readyz, port: client}
    timeoutSeconds: 5
  customStartupProbe: # allows an hour for the conversion of etcd's data
    httpGet: {path: /livez, port: client}
    timeoutSeconds: 5
    failureThreshold: 360
  removeMemberOnContainerTermination: false # chart 8
  preUpgradeJob: {enabled: false} # chart 12
