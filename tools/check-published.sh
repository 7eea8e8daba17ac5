#!/usr/bin/env bash
# Installs what "make publish" has published, and writes and reads a key with each server.
#
#   check-published.sh REGISTRY VERSION
set -euo pipefail
cd "$(dirname "$0")/.."
registry=${1%/} version=$2 arch=$(dpkg --print-architecture)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

new_root() { rm -rf "$root" && mkdir -p "$root"/{dev,etc,proc}; }
pull() { new_root && bin/crane export --platform "linux/$arch" "$1" - | tar -x -C "$root"; }

# serve CLIENT SERVER...: runs both programs inside $root, in a network of their own.
serve() {
  ALLOW_NONE_AUTHENTICATION=yes unshare --map-root-user --net --pid \
    --kill-child --mount-proc="$root/proc" bash -es "$root" "$@" <<'END'
PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ip link set lo up
echo 127.0.0.1 localhost >"$1/etc/hosts"
touch "$1/dev/null"
mount --bind /dev/null "$1/dev/null"
chroot "$1" "${@:3}" --log-level=error &
chroot "$1" "$2" status --wait --timeout=1m >/dev/null
chroot "$1" "$2" put key published
chroot "$1" "$2" get key | grep published
END
}

(cd dist/release && sha256sum --check --quiet SHA256SUMS)
new_root
dpkg-deb --extract dist/release/kvorum_*_"$arch".deb "$root"
serve kvorum kvorum serve
"$root/usr/bin/kvorumctl" version | grep -F "kvorumctl $version "
tar -xf "dist/release/kvorum-$version-linux-$arch.tar.gz" -C "$work" --strip-components=1
for plugin in "$root/usr/bin/kubectl-kvorum" "$work/kubectl-kvorum"; do
  "$plugin" version | grep -F "kubectl-kvorum $version "
done

plain=false
case $registry in localhost:* | 127.0.0.1:*) plain=true ;; esac
image=$(bin/helm template kvorum "oci://$registry/charts/kvorum" --version "$version" \
  --plain-http="$plain" --set tls.peerSecret=peer | awk '$1 == "image:" { print $2 }' | tr -d '"' | sort -u)
[ "$image" = "$registry/kvorum:$version" ] || { echo "the chart uses the image $image" >&2; exit 1; }
pull "$image"
serve /kvorum /kvorum serve

tag=$("$root/kvorum" etcd --version | sed -n 's/^etcd Version: //p')-kvorum.$version
for name in etcd etcd-shell; do
  pull "$registry/kvorum/$name:$tag"
  serve kvorum etcd
done
pull "$registry/kvorum/bitnami-etcd:$tag"
serve kvorum /opt/bitnami/scripts/etcd/{entrypoint,run}.sh
pull "$registry/kvorum-elector:$version"
"$root/kvorum-elector" --help >/dev/null
echo "the package, the chart and the images of $version work"
