# The chart's values in kubeadm.sh.
replicas: 4
voters: 3
zoneLabel: zone
podLabels: {zone: north}
resources: {requests: {cpu: 10m}, limits: {memory: 256Mi}}
tls: {secret: client-tls, peerSecret: peer-tls, clientCertAuth: true}
networkPolicy: {enabled: true}
archive: {place: /archive}
extraVolumes: [{name: archive, hostPath: {path: /srv/archive}}]
extraVolumeMounts: [{name: archive, mountPath: /archive}]
