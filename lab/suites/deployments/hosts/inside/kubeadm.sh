#!/bin/bash
# Runs "kubeadm init" with Kvorum as its etcd, and then the chart, under a real kubelet.
# shellcheck source=lab/suites/deployments/hosts/inside/lib.sh
. /mnt/lib.sh || exit
diagnose() { journalctl -u kubelet -u coredns -n 20; tail -n 8 /var/log/pods/*/*/*.log; }

export KUBECONFIG=/etc/kubernetes/super-admin.conf
address=10.9.0.1 version=$(<kubernetes-version)
create() { kubectl create --validate=false --filename "$1"; }
await_pods() { kubectl wait --for=jsonpath=.status.readyReplicas="$1" --timeout=2m sts/kvorum; }
kvorum() { kubectl exec kvorum-0 -- /kvorum "$@"; }

prepare_node() {
	ip link add node type bridge
	ip address add $address/24 dev node
	ip link set node up
	ip route add default dev node
	echo "$address guest" >>/etc/hosts
	# One rule replaces kube-proxy.
	iptables -t nat -A PREROUTING -d 10.96.0.1 -p tcp -j DNAT --to-destination $address:6443
	cp -r node/. /etc
	systemctl start containerd
}

import_images() {
	# Without a registry, Kubernetes' images have only a C library, and mount their programs.
	tar -chf layer.tar -C / bin/busybox lib64 \
		lib/x86_64-linux-gnu/lib{c.so.6,dl.so.2,pthread.so.0,resolv.so.2}
	cat >config.json <<-END
		{"architecture": "amd64", "os": "linux",
		"config": {"Env": ["PATH=/mnt/bin", "GOGC=400"], "Cmd": ["/bin/busybox", "sleep", "1d"]},
		"rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -c -64)"]}}
	END
	cat >manifest.json <<-END
		[{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": ["localhost/pause:latest"
		$(printf ', "localhost/kube-%s"' {apiserver,controller-manager,scheduler}":$version")]}]
	END
	tar -cf base.tar manifest.json config.json layer.tar
	for archive in base kvorum-etcd kvorum; do
		ctr -n k8s.io images import $archive.tar
	done
}

kubeadm_init() {
	sed -i "s/ADDRESS/$address/; s/VERSION/$version/; s/TAG/$(image_name kvorum-etcd | cut -d: -f2)/" \
		kubeadm.yaml
	kubeadm init --config kubeadm.yaml --skip-token-print
	[[ -f /var/lib/etcd/member/snap/kvorum/IDENTITY ]]
	systemd-run --unit coredns /mnt/bin/coredns -conf /etc/Corefile
}

install_chart() {
	install -d -o 65532 /srv/{archive,{0..4}}
	for n in {0..4}; do
		cat <<-END
			---
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: volume-$n}
			spec: {capacity: {storage: 8Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/$n}}
		END
	done >volumes.yaml
	create volumes.yaml,client-tls.yaml,peer-tls.yaml,chart.yaml
	await_pods 4
	kvorum put greeting hello
	prints learner kvorum status
	eventually prints north kvorum cluster machines
}

delete_pod() {
	kubectl delete pod kvorum-0
	await_pods 4
	prints hello kvorum get greeting
}

# restore follows the manual: the old volumes stay until the new cluster has been verified.
restore() {
	kubectl delete --filename chart.yaml
	kubectl wait --for=delete pod --selector app=kvorum --timeout=2m
	sed -i -e "s/data-kvorum-0/restored-kvorum-0/; s|image: kvorum|image: $(image_name kvorum)|" \
		-e 's|s3://BUCKET/PREFIX|/archive|; s/fence=false/fence=true/; s/=http:/=https:/; /envFrom:/d' \
		-e 's|volumeMounts: \[|&{name: archive, mountPath: /archive}, |' \
		-e 's|volumes: \[|&{name: archive, hostPath: {path: /srv/archive}}, |' restore.yaml
	create restore.yaml
	kubectl wait --for=condition=complete --timeout=2m job/kvorum-restore
	create restored-chart.yaml
	await_pods 1
	prints hello kvorum get greeting
	kubectl delete pvc data-kvorum-{0..3}
}

run_steps prepare_node import_images kubeadm_init install_chart delete_pod restore
