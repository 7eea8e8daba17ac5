#!/bin/sh
# Creates a Debian root file system with mmdebstrap, unless DIRECTORY exists.
#
#   debian-root.sh shell DIRECTORY ARCH   static Bash and BusyBox for the images, and their sources
#   debian-root.sh systemd DIRECTORY      a machine for systemd-nspawn; needs root
#   debian-root.sh guest DIRECTORY        disk, kernel and initrd of a guest with Docker; needs root
set -eu
kind=$1 dir=$2
[ ! -e "$dir" ] || exit 0
command -v mmdebstrap >/dev/null ||
	{ echo 'mmdebstrap is missing: run "apt install mmdebstrap debian-archive-keyring"' >&2; exit 1; }
mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT

case $kind in
shell)
	# mmdebstrap rejects this mode for root, so root runs it as nobody, who may have no access to
	# the checkout.
	tmp=$(mktemp -d) as=
	trap 'rm -rf --one-file-system "$work" "$tmp"' EXIT
	install -m 755 "$(dirname "$0")/debian-sources.sh" "$tmp"
	if [ "$(id -u)" = 0 ]; then
		chown 65534 "$tmp"
		as='setpriv --reuid=65534 --regid=65534 --clear-groups'
	fi
	# shellcheck disable=SC2016 # mmdebstrap passes the root to each hook
	$as env -C "$tmp" HOME="$tmp" mmdebstrap --mode=chrootless --variant=extract --arch="$3" \
		--skip=check/qemu --setup-hook='sed -i "p; s/^deb /deb-src /" "$1/etc/apt/sources.list"' \
		--extract-hook="$tmp/debian-sources.sh" \
		--include=bash-static,busybox-static,base-files trixie "$tmp/out"
	cp -R "$tmp/out" "$work"
	;;
systemd) # later releases do not boot on a host with cgroup v1
	mmdebstrap --variant=essential --include=systemd-sysv,dbus,systemd-container bookworm "$work/out"
	;;
guest)
	mmdebstrap --variant=essential --include=systemd-sysv,dbus,udev,linux-image-cloud-amd64 \
		--include=docker.io,docker-cli,docker-compose,containernetworking-plugins \
		--include=curl,iproute2,conntrack,busybox-static trixie "$work/root"
	mkdir "$work/out"
	cp -L "$work/root/vmlinuz" "$work/root/initrd.img" "$work/out"
	mkfs.ext4 -q -d "$work/root" "$work/out/disk" 16G
	;;
*)
	echo "unknown kind $kind: expected shell, systemd or guest" >&2
	exit 2
	;;
esac
mv "$work/out" "$dir"
