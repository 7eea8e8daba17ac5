#!/bin/bash
# Runs one of the scripts in inside/ on a disposable Debian machine without a network. It needs root.
#
#   run.sh systemd DIST [OLD.deb]   the package, under systemd-nspawn
#   run.sh init DIST                the manual's example cluster, on three such machines
#   run.sh compose DIST             the compose files, under Docker in a QEMU guest
#   run.sh kubeadm DIST KUBE        kubeadm and the chart in that guest; KUBE has their programs
#
# DIST has the packages, the images and the examples, as "make suite NAME=test-deploy" builds them.
# QEMU_FLAGS replaces the software emulation, for example with "-accel kvm -smp 2". KERNEL_FLAGS
# extends the guest's command line. To debug a failure, add a serial port to the first, and set the
# second to "systemd.debug_shell=ttyS1 systemd.run_failure_action=none".
set -euo pipefail
test=$1 dist=$(realpath "$2")
repo=$(realpath "$(dirname "$0")/../../../..")
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
cp -r "$repo/lab/suites/deployments/hosts/inside" "$work/mnt"

boot_container() {
	local root=$work/root status=133
	"$repo/tools/debian-root.sh" systemd "$dist/debian/systemd"
	cp -a "$dist/debian/systemd/." "$root"
	mv "$work/mnt"/* "$root/mnt"
	systemctl --root="$root" enable /mnt/test.service
	while ((status == 133)); do # the status of a reboot
		status=0
		timeout 15m systemd-nspawn --boot --private-network --register=no --keep-unit \
			--link-journal=no --console=read-only --directory="$root" \
			-- systemd.show_status=no systemd.mask=console-getty.service || status=$?
	done
}

# With -icount, the guest's clock follows its instructions, so slow emulation causes no timeouts.
boot_guest() {
	local guest=$dist/debian/guest flags
	read -ra flags <<<"${QEMU_FLAGS:--accel tcg -smp 1 -icount shift=0 -rtc clock=vm}"
	"$repo/tools/debian-root.sh" guest "$guest"
	mkfs.ext4 -q -O ^has_journal -d "$work/mnt" "$work/files" 2G
	rm -r "${work:?}/mnt"
	TMPDIR=$work timeout --foreground 3h qemu-system-x86_64 "${flags[@]}" -m 5G -nodefaults \
		-nic none -display none -serial stdio -no-reboot -snapshot \
		-drive "file=$guest/disk,format=raw,if=virtio" -drive "file=$work/files,format=raw,if=virtio" \
		-kernel "$guest/vmlinuz" -initrd "$guest/initrd.img" \
		-append "root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off apparmor=0 \
			norandmaps init_on_alloc=0 audit=0 cryptomgr.notests systemd.setenv=GOGC=400 \
			systemd.hostname=guest systemd.mount-extra=/dev/vdb:/mnt:ext4 systemd.run=/mnt/$test.sh \
			systemd.run_success_action=poweroff-force systemd.run_failure_action=poweroff-force \
			${KERNEL_FLAGS:-}"
}

add_image() { cp "$dist/images/$1"-[0-9]*-amd64.tar "$work/mnt/$1.tar"; }

# add_secret NAME writes a Secret with a self-signed certificate, which is also its own CA.
add_secret() {
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" \
		-addext 'subjectAltName=DNS:localhost,DNS:kvorum-members,DNS:*.kvorum-members.default.svc' \
		-keyout "$work/key" -out "$work/cert"
	cat >"$work/mnt/$1.yaml" <<-END
		apiVersion: v1
		kind: Secret
		metadata: {name: $1}
		data:
		  ca.crt: $(base64 -w0 "$work/cert")
		  tls.crt: $(base64 -w0 "$work/cert")
		  tls.key: $(base64 -w0 "$work/key")
	END
}

render_chart() {
	helm template kvorum "$repo/deploy/chart" --values "$work/mnt/values.yaml" "$@" \
		--set "image=$(tar -xOf "$work/mnt/kvorum.tar" manifest.json | grep -o 'localhost/[^"]*')"
}

boot=boot_guest
case $test in
systemd | init)
	boot=boot_container
	ln -s "$test.sh" "$work/mnt/test.sh"
	cp "$repo"/docs/operations/{clustering,tls}.md "$work/mnt"
	cp "$dist"/packages/kvorum_*_"$(dpkg --print-architecture)".deb "$work/mnt/new.deb"
	cp "${3:-$work/mnt/new.deb}" "$work/mnt/old.deb"
	;;
compose)
	add_image kvorum
	add_image kvorum-bitnami-etcd
	cp -r "$repo/deploy" "$repo/examples" "$work/mnt"
	cp -r "$dist/examples" "$work/mnt/bin"
	cp "$dist/kvorum-linux-amd64" "$work/mnt/bin/kvorum"
	;;
kubeadm)
	add_image kvorum
	add_image kvorum-etcd
	mkdir "$work/mnt/bin"
	cp "$3"/kube{adm,let,ctl,-apiserver,-controller-manager,-scheduler} "$3/coredns" "$work/mnt/bin"
	"$3/kubeadm" version -o short >"$work/mnt/kubernetes-version"
	cp "$repo/deploy/kubernetes/restore.yaml" "$work/mnt"
	add_secret client-tls
	add_secret peer-tls
	render_chart >"$work/mnt/chart.yaml"
	render_chart --set replicas=1,storage.name=restored >"$work/mnt/restored-chart.yaml"
	;;
*)
	echo "unknown test $test: expected systemd, init, compose or kubeadm" >&2
	exit 2
	;;
esac
"$boot" </dev/null | tee "$work/log"
grep -q 'ALL STEPS PASSED' "$work/log"
