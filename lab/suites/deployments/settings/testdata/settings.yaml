# The settings with which installers start a new etcd member.
#
#   source    the repository, commit and file from which the settings were transcribed
#   manifest  a static pod in this repository, whose command precedes args
#   args      the command line
#   env       the environment, as the lines of a systemd EnvironmentFile
#   file      the content of --config-file
#   warning   a part of a warning that the member must log
#   refusal   a part of the error with which the member must exit; otherwise, it must start
#
# Templates are filled in with their defaults, and with TLS where that is an option. The member is
# named a, and has the address 10.0.0.1. The credentials are named ca.crt, server.crt, server.key,
# peer.crt, peer.key, jwt.key and jwt.pub. Lists of cipher suites are shortened.

shared:
  - &clientMTLS >-
    --client-cert-auth=true --trusted-ca-file=ca.crt --cert-file=server.crt --key-file=server.key
  - &peerMTLS >-
    --peer-client-cert-auth=true --peer-trusted-ca-file=ca.crt --peer-cert-file=peer.crt
    --peer-key-file=peer.key
  - &listenHTTPS --listen-client-urls=https://0.0.0.0:2379 --listen-peer-urls=https://0.0.0.0:2380
  - &listenHTTP --listen-client-urls=http://0.0.0.0:2379 --listen-peer-urls=http://0.0.0.0:2380
  - &advertiseHTTPS >-
    --name=a --advertise-client-urls=https://10.0.0.1:2379
    --initial-advertise-peer-urls=https://10.0.0.1:2380
  - &advertiseHTTP >-
    --name=a --advertise-client-urls=http://10.0.0.1:2379
    --initial-advertise-peer-urls=http://10.0.0.1:2380
  - &threeHTTPS >-
    --initial-cluster=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380
  - &threeHTTP >-
    --initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
  - &ciphers >-
    --cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
  - &karmadaCiphers >-
    --cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA,TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305
  - &envMTLS |
    ETCD_CLIENT_CERT_AUTH=true
    ETCD_PEER_CLIENT_CERT_AUTH=true
  - &envCAs |
    ETCD_TRUSTED_CA_FILE=ca.crt
    ETCD_PEER_TRUSTED_CA_FILE=ca.crt
  - &envCertificates |
    ETCD_CERT_FILE=server.crt
    ETCD_KEY_FILE=server.key
    ETCD_PEER_CERT_FILE=peer.crt
    ETCD_PEER_KEY_FILE=peer.key
  - &envHTTPS |
    ETCD_NAME=a
    ETCD_LISTEN_CLIENT_URLS=https://10.0.0.1:2379,https://127.0.0.1:2379
    ETCD_LISTEN_PEER_URLS=https://10.0.0.1:2380
    ETCD_ADVERTISE_CLIENT_URLS=https://10.0.0.1:2379
    ETCD_INITIAL_ADVERTISE_PEER_URLS=https://10.0.0.1:2380
    ETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380
    ETCD_INITIAL_CLUSTER_STATE=new
    ETCD_DATA_DIR=/var/lib/etcd
  - &envCtl |
    ETCDCTL_ENDPOINTS=https://127.0.0.1:2379
    ETCDCTL_CACERT=ca.crt
    ETCDCTL_CERT=server.crt
    ETCDCTL_KEY=server.key
  # Kubernetes defines these for the services etcd and etcd-client.
  - &serviceLinks |
    ETCD_SERVICE_HOST=10.96.0.9
    ETCD_SERVICE_PORT=2379
    ETCD_SERVICE_PORT_CLIENT=2379
    ETCD_PORT=tcp://10.96.0.9:2379
    ETCD_PORT_2379_TCP=tcp://10.96.0.9:2379
    ETCD_PORT_2379_TCP_ADDR=10.96.0.9
    ETCD_PORT_2379_TCP_PORT=2379
    ETCD_PORT_2379_TCP_PROTO=tcp
    ETCD_CLIENT_SERVICE_HOST=10.96.0.10
    ETCD_CLIENT_PORT=tcp://10.96.0.10:2379
    ETCD_CLIENT_PORT_2379_TCP=tcp://10.96.0.10:2379

rows:
  # etcd's own examples

  - name: etcd-procfile
    source: etcd-io/etcd ebc79446, Procfile
    args:
      - --name a --listen-client-urls http://127.0.0.1:2379
      - --advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:12380
      - --initial-advertise-peer-urls http://127.0.0.1:12380 --initial-cluster-token etcd-cluster-1
      - --initial-cluster a=http://127.0.0.1:12380,b=http://127.0.0.1:22380,c=http://127.0.0.1:32380
      - --initial-cluster-state new --enable-pprof --logger=zap --log-outputs=stderr

  - name: etcd-tls-setup
    source: etcd-io/etcd ebc79446, hack/tls-setup/Procfile
    args:
      - --name a --listen-client-urls https://localhost:2379
      - --advertise-client-urls https://localhost:2379 --listen-peer-urls https://localhost:2380
      - --initial-advertise-peer-urls https://localhost:2380 --initial-cluster-token etcd-cluster-1
      - --initial-cluster a=https://localhost:2380,b=https://localhost:12380,c=https://localhost:22380
      - --initial-cluster-state new --cert-file=server.crt --key-file=server.key
      - *peerMTLS

  - name: etcd-kubernetes-deploy
    source: etcd-io/etcd ebc79446, hack/kubernetes-deploy/etcd.yml
    args: [*listenHTTP, *advertiseHTTP, *threeHTTP, --initial-cluster-state new]
    env: [*serviceLinks]

  - name: etcd-sample-file
    source: etcd-io/etcd ebc79446, etcd.conf.yml.sample
    file: |
      name: 'default'
      data-dir:
      wal-dir:
      snapshot-count: 10000
      heartbeat-interval: 100
      election-timeout: 1000
      quota-backend-bytes: 0
      listen-peer-urls: http://localhost:2380
      listen-client-urls: http://localhost:2379
      max-wals: 5
      cors:
      initial-advertise-peer-urls: http://localhost:2380
      advertise-client-urls: http://localhost:2379
      discovery:
      discovery-fallback: 'proxy'
      discovery-proxy:
      discovery-srv:
      initial-cluster:
      initial-cluster-token: 'etcd-cluster'
      initial-cluster-state: 'new'
      strict-reconfig-check: false
      enable-pprof: true
      client-transport-security:
        {cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false}
      peer-transport-security:
        {cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false,
         allowed-cn: , allowed-hostname: }
      self-signed-cert-validity: 1
      log-level: debug
      logger: zap
      log-outputs: [stderr]
      force-new-cluster: false
      auto-compaction-mode: periodic
      auto-compaction-retention: "1"
      cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
      tls-min-version: 'TLS1.2'
      tls-max-version: 'TLS1.3'

  - name: etcd-client-certificates
    source: etcd-io/website d9d123fa, v3.6/op-guide/security.md, example 2
    args:
      - --name a --data-dir a --advertise-client-urls https://127.0.0.1:2379
      - --listen-client-urls https://127.0.0.1:2379
      - *clientMTLS

  - name: etcd-cipher-suites
    source: etcd-io/website d9d123fa, v3.6/op-guide/security.md, example 2
    args: [--cert-file server.crt --key-file server.key --trusted-ca-file ca.crt, *ciphers]
    warning: client traffic is not encrypted

  - name: etcd-auto-tls
    source: etcd-io/website d9d123fa, v3.6/op-guide/security.md, example 4, without v2 discovery
    args:
      - &autoTLS >-
        --name a --data-dir a --auto-tls --peer-auto-tls
        --initial-advertise-peer-urls=https://10.0.0.1:2380 --listen-peer-urls=https://10.0.0.1:2380
      - *threeHTTPS
    warning: client traffic is not encrypted

  - name: etcd-auto-tls-cluster
    source: etcd-io/website d9d123fa, v3.6/op-guide/clustering.md
    args:
      - --listen-client-urls https://10.0.0.1:2379,https://127.0.0.1:2379
      - --listen-peer-urls https://10.0.0.1:2380 --auto-tls --peer-auto-tls
      - --initial-cluster-token etcd-cluster-1 --initial-cluster-state new
      - *advertiseHTTPS
      - *threeHTTPS

  # Operating systems

  - name: debian
    source: Debian's etcd-server 3.4.23-4, etcd.service
    env: [&debian "DAEMON_ARGS=\nETCD_NAME=a\nETCD_DATA_DIR=/var/lib/etcd/default"]

  - name: nixos
    source: NixOS/nixpkgs 0c66aa88, nixos/modules/services/databases/etcd.nix
    env:
      - &nixos |
        ETCD_NAME=a
        ETCD_DISCOVERY=
        ETCD_DATA_DIR=/var/lib/etcd
        ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379
        ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379
        ETCD_LISTEN_PEER_URLS=http://127.0.0.1:2380
        ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:2380
        ETCD_PEER_CLIENT_CERT_AUTH=
        ETCD_CLIENT_CERT_AUTH=
        ETCD_INITIAL_CLUSTER=a=http://127.0.0.1:2380
        ETCD_INITIAL_CLUSTER_STATE=new
        ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster

  - name: nixos-client-tls
    source: the same, with certFile, keyFile, trustedCaFile and clientCertAuth
    env:
      - *nixos
      - *envCertificates
      - *envCAs
      - &nixosClients |
        ETCD_ADVERTISE_CLIENT_URLS=https://10.0.0.1:2379
        ETCD_LISTEN_CLIENT_URLS=https://10.0.0.1:2379
        ETCD_CLIENT_CERT_AUTH=1
    warning: peer traffic is not encrypted

  - name: nixos-client-tls-cluster
    source: the same, with listenPeerUrls and the example of extraConf
    env:
      - *nixos
      - *envCertificates
      - *envCAs
      - *nixosClients
      - |
        ETCD_LISTEN_PEER_URLS=http://10.0.0.1:2380
        ETCD_INITIAL_ADVERTISE_PEER_URLS=http://10.0.0.1:2380
        ETCD_INITIAL_CLUSTER=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
        ETCD_CORS=*
        ETCD_MAX_RESULT_BUFFER=1024
        ETCD_MAX_CLUSTER_SIZE=9
        ETCD_MAX_RETRY_ATTEMPTS=3
    warning: peer traffic is not encrypted

  - name: nixos-peer-tls
    source: the same, with the files, https peer URLs and peerClientCertAuth
    env:
      - *nixos
      - *envCertificates
      - *envCAs
      - |
        ETCD_LISTEN_PEER_URLS=https://10.0.0.1:2380
        ETCD_INITIAL_ADVERTISE_PEER_URLS=https://10.0.0.1:2380
        ETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380
        ETCD_PEER_CLIENT_CERT_AUTH=1
    warning: client traffic is not encrypted

  # Kubernetes distributions and installers

  - name: kubeadm
    source: the output of kubeadm
    manifest: &kubeadm lab/suites/deployments/installers/testdata/kubeadm-etcd.yaml

  - name: kubespray
    source: kubernetes-sigs/kubespray bd87c7f3, roles/etcd/templates/etcd.env.j2
    env:
      - *envHTTPS
      - *envCertificates
      - *envCAs
      - *envMTLS
      - *envCtl
      - |
        ETCD_METRICS=basic
        ETCD_ELECTION_TIMEOUT=5000
        ETCD_HEARTBEAT_INTERVAL=250
        ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd
        ETCD_AUTO_COMPACTION_RETENTION=8
        ETCD_SNAPSHOT_COUNT=10000
        ETCD_QUOTA_BACKEND_BYTES=2147483648
        ETCD_MAX_REQUEST_BYTES=1572864
        ETCD_LOG_LEVEL=info
        ETCD_MAX_SNAPSHOTS=5
        ETCD_MAX_WALS=5
        ETCD_PEER_CLIENT_CERT_AUTH=True
        ETCD_FEATURE_GATES=InitialCorruptCheck=True
        ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=5s

  - name: rke2
    source: >-
      k3s-io/k3s e5d2c97f, pkg/etcd/etcd.go, and rancher/rke2 eb6b5154,
      pkg/executor/staticpod/staticpod.go. K3s itself differs only in log-outputs: [stderr].
    file: |
      name: a
      data-dir: /var/lib/rancher/rke2/server/db/etcd
      initial-advertise-peer-urls: https://10.0.0.1:2380
      initial-cluster: a=https://10.0.0.1:2380
      initial-cluster-state: new
      listen-client-urls: https://127.0.0.1:2379,https://10.0.0.1:2379
      listen-client-http-urls: https://127.0.0.1:2382
      listen-metrics-urls: http://127.0.0.1:2381
      listen-peer-urls: https://127.0.0.1:2380,https://10.0.0.1:2380
      advertise-client-urls: https://10.0.0.1:2379
      client-transport-security:
        {cert-file: server.crt, key-file: server.key, client-cert-auth: true, trusted-ca-file: ca.crt}
      peer-transport-security:
        {cert-file: peer.crt, key-file: peer.key, client-cert-auth: true, trusted-ca-file: ca.crt}
      snapshot-count: 10000
      election-timeout: 5000
      heartbeat-interval: 500
      bootstrap-defrag-threshold-megabytes: 100
      logger: zap
      log-outputs: [nonblock:stderr]
      socket-options: {reuse-address: true, reuse-port: true}
      experimental-initial-corrupt-check: true
      experimental-watch-progress-notify-interval: 5000000000

  - name: rke1
    source: rancher/rke 7159e9ad, cluster/plan.go
    args:
      - --data-dir=/var/lib/rancher/etcd/ --initial-cluster-token=etcd-cluster-1
      - --initial-cluster-state=new
      - *listenHTTPS
      - *advertiseHTTPS
      - *threeHTTPS
      - *clientMTLS
      - *peerMTLS
      - *ciphers
    env: [*envCtl, ETCDCTL_API=3, ETCD_UNSUPPORTED_ARCH=x86_64]

  - name: k0s
    source: k0sproject/k0s 794864cf, pkg/component/controller/etcd.go
    args:
      - --name=a --data-dir=/var/lib/k0s/etcd --listen-client-urls=https://127.0.0.1:2379
      - --advertise-client-urls=https://127.0.0.1:2379 --listen-peer-urls=https://10.0.0.1:2380
      - --initial-advertise-peer-urls=https://10.0.0.1:2380 --tls-min-version=TLS1.2
      - --log-level=info --enable-pprof=false
      - --auth-token=jwt,pub-key=jwt.pub,priv-key=jwt.key,sign-method=RS512,ttl=10m
      - *clientMTLS
      - *peerMTLS
      - *ciphers

  - name: talos
    source: siderolabs/talos c6309337, internal/pkg/etcd/args.go
    args:
      - --data-dir=/var/lib/etcd --auto-tls=false --peer-auto-tls=false --tls-min-version=TLS1.3
      - --listen-client-http-urls=https://0.0.0.0:2383 --watch-progress-notify-interval=5s
      - --feature-gates=InitialCorruptCheck=true --feature-gates=CompactHashCheck=true
      - --initial-cluster-state=new --initial-cluster=a=https://10.0.0.1:2380
      - *listenHTTPS
      - *advertiseHTTPS
      - *clientMTLS
      - *peerMTLS

  - name: microk8s
    source: canonical/microk8s 8b69f48e, microk8s-resources/default-args/etcd
    args:
      - --data-dir=/var/run/etcd --advertise-client-urls=https://10.0.0.1:12379
      - --listen-client-urls=https://0.0.0.0:12379
      - *clientMTLS

  - name: kops
    source: >-
      kubernetes-sigs/etcd-manager 13e7ffa8, pkg/etcd/etcdprocess.go, which also passes on its own
      ETCD_MANAGER_ variables
    env:
      - *envHTTPS
      - *envCertificates
      - *envCAs
      - *envMTLS
      - |
        ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379
        ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380
        ETCD_LOGGER=zap
        ETCD_LOG_OUTPUTS=stdout
        ETCD_INITIAL_CLUSTER_TOKEN=token
        ETCD_STRICT_RECONFIG_CHECK=true
        ETCD_MANAGER_DAILY_BACKUPS_RETENTION=90d
        ETCD_MANAGER_CERT_DURATION=8760h

  - name: openshift
    source: >-
      openshift/cluster-etcd-operator e4a5c63a, bindata/etcd/pod.gotpl.yaml and
      pkg/etcdenvvar/etcd_env.go
    args:
      - --logger=zap --log-level=info --snapshot-count=10000 --metrics=extensive
      - --feature-gates=InitialCorruptCheck=true,StopGRPCServiceOnDefrag=true,NonBlockingDefrag=true,LeaseCheckpoint=true,LeaseCheckpointPersist=true
      - --listen-client-http-urls=https://0.0.0.0:2381 --listen-metrics-urls=https://0.0.0.0:9978
      - *listenHTTPS
      - *advertiseHTTPS
      - *clientMTLS
      - *peerMTLS
    env:
      - *envCtl
      - |
        ETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380
        ETCD_INITIAL_CLUSTER_STATE=existing
        ETCD_DATA_DIR=/var/lib/etcd
        ETCD_ENABLE_PPROF=true
        ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=5s
        ETCD_SOCKET_REUSE_ADDRESS=true
        ETCD_WARNING_APPLY_DURATION=200ms
        ETCD_QUOTA_BACKEND_BYTES=8589934592
        ETCD_TLS_MIN_VERSION=TLS1.2
        ETCD_CIPHER_SUITES=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
        ETCD_MAX_LEARNERS=3
        ETCD_IMAGE=registry.example.com/etcd
        ETCD_STATIC_POD_VERSION=1

  - name: kubeasz
    source: easzlab/kubeasz 9cfc1aad, roles/etcd/templates/etcd.service.j2
    args:
      - --cert-file=server.crt --key-file=server.key --trusted-ca-file=ca.crt
      - --peer-cert-file=server.crt --peer-key-file=server.key --peer-trusted-ca-file=ca.crt
      - --listen-peer-urls=https://10.0.0.1:2380
      - --listen-client-urls=https://10.0.0.1:2379,http://127.0.0.1:2379
      - --initial-cluster-token=etcd-cluster-0 --initial-cluster-state=new
      - --data-dir=/var/lib/etcd --wal-dir= --snapshot-count=50000
      - --auto-compaction-retention=1 --auto-compaction-mode=periodic
      - --max-request-bytes=10485760 --quota-backend-bytes=8589934592
      - *advertiseHTTPS
      - *threeHTTPS

  - name: kubekey
    source: kubesphere/kubekey e85c16d4, builtin/core/roles/etcd/install/templates/etcd.env
    env:
      - *envHTTPS
      - *envCertificates
      - *envCAs
      - *envMTLS
      - *envCtl
      - |
        ETCD_ENABLE_SYSTEMD_NOTIFY=true
        ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd
        ETCD_PROXY=off
        ETCD_ENABLE_V2=true
        ETCD_ELECTION_TIMEOUT=5000
        ETCD_HEARTBEAT_INTERVAL=250
        ETCD_AUTO_COMPACTION_RETENTION=8
        ETCD_SNAPSHOT_COUNT=10000

  - name: magnum
    source: >-
      openstack/magnum 4df4d575, magnum/drivers/common/templates/kubernetes/fragments/
      configure-etcd.sh, the file etcd.conf, without v2 discovery
    env:
      - *envCertificates
      - *envCAs
      - *envMTLS
      - |
        ETCD_NAME="a"
        ETCD_DATA_DIR="/var/lib/etcd/default.etcd"
        ETCD_LISTEN_CLIENT_URLS="https://10.0.0.1:2379,http://127.0.0.1:2379"
        ETCD_LISTEN_PEER_URLS="https://10.0.0.1:2380"
        ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.1:2379,http://127.0.0.1:2379"
        ETCD_INITIAL_ADVERTISE_PEER_URLS="https://10.0.0.1:2380"
        ETCD_DISCOVERY=""
        ETCD_CA_FILE=ca.crt
        ETCD_PEER_CA_FILE=ca.crt

  # Hosted control planes and operators

  - name: karmadactl
    source: karmada-io/karmada f0b7e919, pkg/karmadactl/cmdinit/kubernetes/command.go
    args:
      - &karmadactl >-
        --name=a --listen-peer-urls=http://10.0.0.1:2380
        --listen-client-urls=https://10.0.0.1:2379,http://127.0.0.1:2379
        --listen-metrics-urls=http://10.0.0.1:2381 --advertise-client-urls=https://10.0.0.1:2379
        --initial-cluster-state=new --data-dir=/var/lib/karmada-etcd
        --initial-cluster-token=etcd-cluster --initial-advertise-peer-urls=http://10.0.0.1:2380
        --peer-client-cert-auth=false --peer-trusted-ca-file=ca.crt --peer-key-file=server.key
        --peer-cert-file=server.crt
      - *threeHTTP
      - *clientMTLS
      - *karmadaCiphers
    warning: peer traffic is not encrypted

  - name: karmada-manifest
    source: >-
      karmada-io/karmada f0b7e919, artifacts/deploy/karmada-etcd.yaml. Its chart and its operator
      differ only in the name, the log level and the snapshot count.
    args:
      - --name a --listen-peer-urls http://0.0.0.0:2380 --listen-client-urls https://0.0.0.0:2379
      - --listen-metrics-urls http://0.0.0.0:2381 --advertise-client-urls https://etcd-client:2379
      - --initial-cluster a=http://etcd-0.etcd:2380 --initial-cluster-state new
      - --data-dir=/var/lib/etcd --snapshot-count=10000
      - *clientMTLS
      - *karmadaCiphers
    env: [*serviceLinks]

  - name: kamaji
    source: clastix/kamaji-etcd b438bb26, charts/kamaji-etcd/templates/etcd_sts.yaml
    args:
      - --data-dir=/var/run/etcd --initial-cluster-state=new --initial-cluster-token=kamaji
      - --listen-metrics-urls=http://0.0.0.0:2381 --auto-compaction-mode=periodic
      - --auto-compaction-retention=5m --snapshot-count=10000 --quota-backend-bytes=8589934592
      - *listenHTTPS
      - *advertiseHTTPS
      - *threeHTTPS
      - *clientMTLS
      - *peerMTLS

  - name: k0smotron
    source: k0sproject/k0smotron 394baf9d, internal/controller/k0smotron.io/k0smotroncluster_etcd.go
    args:
      - --listen-metrics-urls=http://0.0.0.0:2381 --tls-min-version=TLS1.2 --enable-pprof=false
      - --auto-compaction-mode=periodic --auto-compaction-retention=5m --snapshot-count=10000
      - --data-dir=/var/lib/k0s/etcd
      - *listenHTTPS
      - *advertiseHTTPS
      - *clientMTLS
      - *peerMTLS
    env:
      - *envCtl
      - ETCDCTL_API=3
      - ETCD_INITIAL_CLUSTER_STATE=new
      - ETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380

  - name: hypershift
    source: >-
      openshift/hypershift 83195fd9, control-plane-operator/controllers/hostedcontrolplane/v2,
      assets/etcd/statefulset.yaml and etcd/etcd-startup.sh
    env:
      - *envHTTPS
      - *envCertificates
      - *envCAs
      - *envMTLS
      - ETCD_QUOTA_BACKEND_BYTES=8589934592
      - ETCD_SNAPSHOT_COUNT=10000
      - ETCD_METRICS=extensive

  - name: etcd-operator
    source: etcd-io/etcd-operator 8016d6c3, internal/controller/pods.go
    args: [*listenHTTPS, *advertiseHTTPS, *clientMTLS, *peerMTLS]
    env:
      - ETCD_INITIAL_CLUSTER_STATE=new
      - ETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380
      - ETCD_DATA_DIR=/var/lib/etcd

  - name: cozystack
    source: cozystack/etcd-operator 2b2819d6, controllers/etcdmember_controller.go
    args:
      - --data-dir=/var/lib/etcd --initial-cluster=a=https://10.0.0.1:2380
      - --initial-cluster-token=token --initial-cluster-state=new
      - --listen-metrics-urls=http://0.0.0.0:2381 --peer-auto-tls
      - *listenHTTPS
      - *advertiseHTTPS
      - *clientMTLS

  - name: etcd-druid
    source: >-
      gardener/etcd-druid 15cbc6c3, internal/component/configmap/etcdconfig.go, with this member's
      entry of each map of advertised URLs
    file: |
      name: a
      data-dir: /var/etcd/data/new.etcd
      metrics: basic
      snapshot-count: 10000
      enable-grpc-gateway: false
      quota-backend-bytes: 8589934592
      initial-cluster-token: etcd-cluster
      initial-cluster-state: new
      initial-cluster: a=https://10.0.0.1:2380
      auto-compaction-mode: periodic
      auto-compaction-retention: 15m
      listen-peer-urls: https://0.0.0.0:2380
      listen-client-urls: https://0.0.0.0:2379
      initial-advertise-peer-urls: https://10.0.0.1:2380
      advertise-client-urls: https://10.0.0.1:2379
      client-transport-security:
        {cert-file: server.crt, key-file: server.key, client-cert-auth: true,
         trusted-ca-file: ca.crt, auto-tls: false}
      peer-transport-security:
        {cert-file: peer.crt, key-file: peer.key, client-cert-auth: true, trusted-ca-file: ca.crt,
         auto-tls: false, skip-client-san-verification: true}
      next-cluster-version-compatible: true
      backend-bbolt-freelist-type: array

  - name: kubeblocks
    source: >-
      apecloud/kubeblocks-addons bf4fc7e6, addons/etcd/config/etcd.conf.yaml.tpl and
      scripts/start.sh, with TLS for the peers
    env: [ETCD_VERSION=3.6.1]
    file: |
      data-dir: /var/run/etcd/default.etcd
      wal-dir:
      snapshot-count: 10000
      heartbeat-interval: 100
      election-timeout: 1000
      quota-backend-bytes: 0
      strict-reconfig-check: false
      max-snapshots: 5
      max-wals: 5
      auto-compaction-mode: periodic
      auto-compaction-retention: "1"
      cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
      tls-min-version: 'TLS1.2'
      tls-max-version: 'TLS1.3'
      proxy: 'off'
      proxy-failure-wait: 5000
      proxy-refresh-interval: 30000
      proxy-dial-timeout: 1000
      proxy-write-timeout: 5000
      proxy-read-timeout: 0
      enable-pprof: false
      cors:
      discovery:
      discovery-fallback: 'proxy'
      discovery-proxy:
      discovery-srv:
      self-signed-cert-validity: 1
      log-level: info
      logger: zap
      log-outputs: [stderr]
      initial-cluster-state: 'new'
      force-new-cluster: false
      name: a
      initial-cluster-token: etcd
      listen-peer-urls: https://0.0.0.0:2380
      listen-client-urls: http://0.0.0.0:2379
      initial-advertise-peer-urls: https://10.0.0.1:2380
      advertise-client-urls: http://10.0.0.1:2379
      initial-cluster: a=https://10.0.0.1:2380
      peer-transport-security:
        {cert-file: peer.crt, key-file: peer.key, client-cert-auth: true, trusted-ca-file: ca.crt,
         auto-tls: false, allowed-cn: , allowed-hostname: }

  - name: charmed-etcd
    source: >-
      canonical/charmed-etcd-operator 8cee489d, src/managers/config.py and config/etcd.conf.yml
    file: |
      data-dir: /var/lib/etcd
      log-outputs: [/var/log/etcd/etcd.log]
      enable-log-rotation: true
      log-rotation-config-json:
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
      initial-cluster-token: etcd-cluster
      snapshot-count: 10000
      heartbeat-interval: 100
      election-timeout: 1000
      quota-backend-bytes: 0
      max-learners: 1
      max-snapshots: 5
      max-wals: 5
      strict-reconfig-check: false
      enable-pprof: true
      force-new-cluster: false
      auto-compaction-mode: periodic
      auto-compaction-retention: "1"
      cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
      tls-min-version: TLS1.2
      tls-max-version: TLS1.3
      name: a
      initial-cluster-state: new
      initial-cluster: a=http://10.0.0.1:2380
      initial-advertise-peer-urls: http://10.0.0.1:2380
      listen-peer-urls: http://10.0.0.1:2380
      listen-client-urls: https://10.0.0.1:2379
      advertise-client-urls: https://10.0.0.1:2379
      listen-metrics-urls: http://10.0.0.1:9100
      client-transport-security:
        {cert-file: server.crt, key-file: server.key, client-cert-auth: true, trusted-ca-file: ca.crt}

  # Applications

  - name: bitnami
    source: bitnami/charts 5165628a, bitnami/etcd/templates/statefulset.yaml
    env:
      - *serviceLinks
      - &bitnami |
        ETCD_ON_K8S=yes
        ETCD_START_FROM_SNAPSHOT=no
        ETCD_DISASTER_RECOVERY=no
        ETCD_NAME=a
        ETCD_DATA_DIR=/bitnami/etcd/data
        ETCD_LOG_LEVEL=info
        ALLOW_NONE_AUTHENTICATION=no
        ETCD_ROOT_PASSWORD_FILE=/opt/bitnami/etcd/secrets/etcd-root-password
        ETCD_AUTH_TOKEN=jwt,priv-key=jwt.key,sign-method=RS256,ttl=10m
        ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.1:2379,http://etcd:2379
        ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
        ETCD_INITIAL_ADVERTISE_PEER_URLS=http://10.0.0.1:2380
        ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380
        ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s
        ETCD_INITIAL_CLUSTER=a=http://10.0.0.1:2380
        ETCD_CLUSTER_DOMAIN=etcd-headless.default.svc.cluster.local

  - name: apisix
    source: apache/apisix-docker a3916735, example/docker-compose.yml
    env:
      - ETCD_ENABLE_V2=true
      - ALLOW_NONE_AUTHENTICATION=yes
      - ETCD_ADVERTISE_CLIENT_URLS=http://etcd:2379
      - ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
    warning: does not serve the v2 API

  - name: milvus
    source: milvus-io/milvus 03a35994, deployments/docker/standalone/docker-compose.yml
    args:
      - -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379
      - --data-dir /etcd
    env:
      - ETCD_AUTO_COMPACTION_MODE=revision
      - ETCD_AUTO_COMPACTION_RETENTION=1000
      - ETCD_QUOTA_BACKEND_BYTES=4294967296
      - ETCD_SNAPSHOT_COUNT=50000

  - name: vitess
    source: vitessio/vitess 7b37ec8d, examples/common/scripts/etcd-up.sh
    args:
      - --data-dir /vt/etcd/ --listen-client-urls http://localhost:2379
      - --advertise-client-urls http://localhost:2379
    env: [ETCD_SERVER=localhost:2379]

  - name: pigsty
    source: pgsty/pigsty 877a2a7c, roles/etcd/templates/etcd.conf
    file: |
      name: a
      data-dir: /data/etcd
      initial-cluster-token: "etcd"
      initial-cluster-state: "new"
      initial-cluster: "a=https://10.0.0.1:2380"
      initial-advertise-peer-urls: "https://10.0.0.1:2380"
      listen-peer-urls: "https://10.0.0.1:2380"
      listen-client-urls: "https://10.0.0.1:2379,https://127.0.0.1:2379"
      advertise-client-urls: "https://10.0.0.1:2379"
      election-timeout: 1000
      heartbeat-interval: 100
      quota-backend-bytes: 8589934592
      auto-compaction-mode: periodic
      auto-compaction-retention: "24h"
      client-transport-security: {cert-file: server.crt, key-file: server.key, trusted-ca-file: ca.crt}
      peer-transport-security: {cert-file: server.crt, key-file: server.key, trusted-ca-file: ca.crt}

  - name: autobase
    source: vitabaks/autobase adec0801, automation/roles/etcd/templates/etcd.conf.j2
    env:
      - *envHTTPS
      - *envCertificates
      - *envCAs
      - &autobase |
        ETCD_INITIAL_CLUSTER_TOKEN="etcd-postgres-cluster"
        ETCD_ELECTION_TIMEOUT="5000"
        ETCD_HEARTBEAT_INTERVAL="1000"
        ETCD_INITIAL_ELECTION_TICK_ADVANCE="false"
        ETCD_AUTO_COMPACTION_RETENTION="1"
        ETCD_PEER_CLIENT_CERT_AUTH="false"
        ETCD_CLIENT_CERT_AUTH="false"
        ETCD_TLS_MIN_VERSION="TLS1.2"

  - name: autobase-http
    source: the same, with etcd_tls_enable and the protocol http
    args: [*listenHTTP, *advertiseHTTP, *threeHTTP]
    env: [*envCertificates, *envCAs, *autobase]
    warning: client traffic is not encrypted

  - name: kolla
    source: openstack/kolla-ansible 367268c6, ansible/roles/etcd/defaults/main.yml, without TLS
    env:
      - |
        ETCDCTL_API=3
        ETCD_DATA_DIR=/var/lib/etcd
        ETCD_NAME=a
        ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.1:2379
        ETCD_LISTEN_CLIENT_URLS=http://10.0.0.1:2379
        ETCD_LISTEN_PEER_URLS=http://10.0.0.1:2380
        ETCD_LOGGER=zap
        ETCD_LOG_OUTPUTS=stderr,/var/log/kolla/etcd/etcd.log
        ETCD_CERT_FILE=
        ETCD_KEY_FILE=
        ETCD_PEER_CERT_FILE=
        ETCD_PEER_KEY_FILE=
        ETCD_INITIAL_CLUSTER_STATE=new
        ETCD_INITIAL_ADVERTISE_PEER_URLS=http://10.0.0.1:2380
        ETCD_INITIAL_CLUSTER_TOKEN=token
        ETCD_INITIAL_CLUSTER=a=http://10.0.0.1:2380

  # Test tools

  - name: envtest
    source: >-
      kubernetes-sigs/controller-runtime 1ce5daa6, pkg/internal/testing/controlplane/etcd.go
    args:
      - --listen-peer-urls=http://127.0.0.1:40001 --data-dir=/tmp/etcd --unsafe-no-fsync=true
      - --advertise-client-urls=http://127.0.0.1:40000 --listen-client-urls=http://127.0.0.1:40000

  - name: kwok
    source: kubernetes-sigs/kwok a1f62baa, pkg/kwokctl/components/etcd.go
    args:
      - --name=a --auto-compaction-retention=1 --quota-backend-bytes=8589934592
      - --data-dir=/etcd-data --initial-advertise-peer-urls=http://0.0.0.0:2380
      - --advertise-client-urls=http://0.0.0.0:2379 --initial-cluster=a=http://0.0.0.0:2380
      - *listenHTTP

  - name: kubernetes-integration-tests
    source: kubernetes/kubernetes 00972c12, hack/lib/etcd.sh, with its variables exported
    args:
      - --advertise-client-urls http://127.0.0.1:2379 --data-dir /tmp/etcd
      - --listen-client-urls http://127.0.0.1:2379 --log-level=warn
    env:
      - ETCD_VERSION=3.5.9
      - ETCD_HOST=127.0.0.1
      - ETCD_PORT=2379
      - ETCD_LOGLEVEL=warn
      - ETCD_DIR=/tmp/etcd
      - ETCD_LOGFILE=/dev/null

  # The other direction: an operator adds a protection that cannot take effect, or the member would
  # bootstrap the wrong cluster. The tests of package node/config have every such refusal.

  - name: karmadactl-with-peer-authentication
    source: karmadactl
    args: [*karmadactl, *threeHTTP, *clientMTLS, --peer-client-cert-auth=true]
    refusal: --peer-client-cert-auth has no effect

  - name: nixos-with-peer-authentication
    source: nixos-client-tls
    env: [*nixos, *envCertificates, *envCAs, *nixosClients, ETCD_PEER_CLIENT_CERT_AUTH=1]
    refusal: --peer-client-cert-auth has no effect

  - name: nixos-with-a-ca-and-no-tls
    source: nixos
    env: [*nixos, *envCertificates, *envCAs, ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379]
    refusal: --trusted-ca-file has no effect

  - name: debian-with-a-file-that-disables-its-variables
    source: debian
    env: [*debian, ETCD_CLIENT_CERT_AUTH=true]
    file: "data-dir: /var/lib/etcd/default"
    refusal: disables ETCD_CLIENT_CERT_AUTH

  - name: kubeadm-with-an-invalid-revocation-list
    source: kubeadm
    manifest: *kubeadm
    args: [--client-crl-file=jwt.pub]
    refusal: --cert-file and related flags

  - name: kubeadm-with-a-missing-token-key
    source: kubeadm
    manifest: *kubeadm
    args: ["--auth-token=jwt,priv-key=missing.key,sign-method=RS256"]
    refusal: missing.key

  - name: kubeadm-with-force-new-cluster
    source: kubeadm
    manifest: *kubeadm
    args: [--force-new-cluster]
    refusal: --force-new-cluster

  - name: bitnami-with-disaster-recovery
    source: bitnami
    env: [*bitnami, ETCD_DISASTER_RECOVERY=yes]
    refusal: would bootstrap an empty cluster

  - name: etcd-auto-tls-with-v2-discovery
    source: etcd-auto-tls, as published. Magnum bootstraps in the same way.
    args: [*autoTLS, --discovery https://discovery.example.com/token]
    refusal: does not support discovery through the v2 API
