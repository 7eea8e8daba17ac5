#!/bin/bash
# Chart 12's job before a Helm upgrade. It removes the members that a scale-down will delete. In this
# job, ETCD_INITIAL_CLUSTER lists the remaining members with their client URLs.
set -euo pipefail
# shellcheck source=deploy/bitnami/libetcd.sh
. /opt/bitnami/scripts/libetcd.sh
# shellcheck source=deploy/bitnami/etcd-env.sh
. /opt/bitnami/scripts/etcd-env.sh

sleep "${ETCD_PREUPGRADE_START_DELAY:-0}"
[[ -n ${ETCD_INITIAL_CLUSTER:-} ]] || exit 0 # no replicas: the cluster is only suspended
IFS=, read -ra members <<<"$ETCD_INITIAL_CLUSTER"
connect "$(IFS=, && echo "${members[*]#*=}")"
# Members outside the StatefulSet stay.
is_surplus() { [[ ${1%-*} == "${members[0]%%-0=*}" && ,$ETCD_INITIAL_CLUSTER != *",$1="* ]]; }
remove_members is_surplus
