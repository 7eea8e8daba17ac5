#!/bin/bash
# A hook for mmdebstrap. It downloads the source packages of Bash, BusyBox and the libraries that are
# linked into them to ROOT/sources, and lists them in ROOT/usr/share/doc/SOURCES.
set -euo pipefail
root=$1
sources=$(for deb in "$root"/var/cache/apt/archives/{bash,busybox}-static_*.deb; do
	# shellcheck disable=SC2016 # the fields of dpkg-deb
	dpkg-deb --show --showformat='${source:Package}=${source:Version},${Built-Using},' "$deb" || exit
done | tr -d ' ()' | tr -s , '\n' | sort -u)

cat >"$root/usr/share/doc/SOURCES" <<END
Bash and BusyBox in this image are Debian's unmodified builds of the source packages below. A Kvorum
release provides them as kvorum-shell-sources-VERSION.tar, and Debian at snapshot.debian.org.

$sources
END
mkdir "$root/sources"
cd "$root/sources"
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG xargs apt-get source --quiet --only-source --download-only \
	<<<"$sources"
