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
(remove_members is_surplus) && exit

# The cluster may be suspended or broken, and this upgrade its remedy. The upgrade can cost a quorum
# only if it deletes a running pod. A timeout does not prove that a pod is down.
first=${members[0]%%=*} address=${members[0]#*://}
for ((i = ${#members[@]}; i < ${#members[@]} + 8; i++)); do
	pod=${address/#$first/${first%-0}-$i}
	# shellcheck disable=SC2016 # the inner shell expands it
	error=$(LC_ALL=C timeout 10 bash -c ': <"/dev/tcp/$0"' "${pod/://}" 2>&1) || true
	[[ $error =~ "Connection refused"|"not known" ]] ||
		fail "the upgrade would delete $pod, which may be a running member: keep replicaCount"
done
log "continuing, because the upgrade deletes no running pod; the member list is unchanged"
