#!/bin/bash
# Runs "kubeadm init" with Kvorum as its etcd, and then the chart, under a real kubelet.
# shellcheck source=interop/deployments/inside/lib.sh
. /mnt/lib.sh || exit
diagnose() { journalctl -u kubelet -u coredns -n 20; tail -n 8 /var/log/pods/*/*/*.log; }
export KUBECONFIG=/etc/kubernetes/super-admin.conf
address=10.9.0.1 version=$(kubeadm version -o short)

step prepare the node
ip link add node type bridge
ip address add $address/24 dev node
ip link set node up
ip route add default dev node
printf '127.0.0.1 localhost\n%s guest\n' $address >/etc/hosts
: >/etc/resolv.conf
mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
  "ipam": {"type": "host-local", "subnet": "10.8.0.0/24"}}]}
END
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:$version"
cni.bin_dir = "/usr/lib/cni"
END
cat >/etc/systemd/system/kubelet.service <<END
[Service]
ExecStart=/mnt/bin/kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=$KUBECONFIG
END
systemctl daemon-reload
systemctl start docker

# Without a registry, the control plane's images have only a C library, and mount their programs.
tar -chC / bin/busybox lib64 lib/x86_64-linux-gnu/lib{c.so.6,dl.so.2,pthread.so.0,resolv.so.2} |
	docker import -c 'ENV PATH=/mnt/bin' -c 'CMD ["/bin/busybox", "sleep", "1d"]' - localhost/base
docker save -o base.tar localhost/base
systemctl stop docker.socket docker
iptables --policy FORWARD ACCEPT
for archive in base kvorum kvorum-etcd; do
	ctr -n k8s.io images import $archive.tar
done
ctr -n k8s.io images tag localhost/base:latest \
	localhost/{pause,kube-{apiserver,controller-manager,scheduler}}":$version"

step kubeadm "$version" init
programs='extraVolumes: [{name: programs, hostPath: /mnt/bin, mountPath: /mnt/bin}]'
tag=$(ctr -n k8s.io images list -q | sed -n 's|^localhost/kvorum/etcd:\(.*kvorum.*\)|\1|p')
cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $address}
nodeRegistration: {taints: []}
skipPhases: [preflight, addon]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $version
encryptionAlgorithm: ECDSA-P256
imageRepository: localhost
etcd: {local: {imageRepository: localhost/kvorum, imageTag: $tag}}
apiServer: {$programs}
controllerManager: {$programs}
scheduler: {$programs}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
rotateCertificates: false
clusterDNS: [$address]
END
kubeadm init --config kubeadm.yaml --skip-token-print
grep -q kvorum <(ls /var/lib/etcd/member/snap)

step install the chart
# One rule replaces kube-proxy, and CoreDNS runs on the node.
iptables -t nat -A PREROUTING -d 10.96.0.1 -p tcp -j DNAT --to-destination $address:6443
printf '. {\n kubernetes cluster.local {\n kubeconfig %s %s\n }\n}\n' $KUBECONFIG \
	kubernetes-super-admin@kubernetes >Corefile
systemd-run --unit coredns /mnt/bin/coredns -conf /mnt/Corefile
for n in 0 1 2 3; do
	install -d -o 65532 /srv/$n
	cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$n}
spec: {capacity: {storage: 8Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/$n}}
END
done >>chart.yaml
kubectl create --validate=false -f chart.yaml
await_pods() { kubectl wait --for=jsonpath=.status.readyReplicas=4 --timeout=5m statefulset/kvorum; }
kvorum() { kubectl exec kvorum-0 -- /kvorum "$@"; }
await_pods
kvorum put greeting hello
prints learner kvorum status
eventually prints north kvorum cluster machines

step delete a pod
kubectl delete pod kvorum-0
await_pods
eventually prints hello kvorum get greeting
passed
