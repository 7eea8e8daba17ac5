#!/bin/bash
# Runs the container's command with the image's defaults.
set -euo pipefail
# shellcheck source=deploy/bitnami/libetcd.sh
. /opt/bitnami/scripts/libetcd.sh
# shellcheck source=deploy/bitnami/etcd-env.sh
. /opt/bitnami/scripts/etcd-env.sh

# A compose file may run etcd directly. That needs no password, but must not ignore one.
if [[ ${1:-} =~ (^|/)etcd$ && ${2:--} == -* ]]; then
	export ALLOW_NONE_AUTHENTICATION=yes
	exec /opt/bitnami/scripts/etcd/run.sh "${@:2}"
fi
exec "$@"
