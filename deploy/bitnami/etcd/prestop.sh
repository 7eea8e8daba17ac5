#!/bin/bash
# Chart 8's hook for removeMemberOnContainerTermination, its only way to scale down. A pod cannot
# distinguish a scale-down from a restart, after which the member joins again.
set -euo pipefail
# shellcheck source=deploy/bitnami/libetcd.sh
. /opt/bitnami/scripts/libetcd.sh
# shellcheck source=deploy/bitnami/etcd-env.sh
. /opt/bitnami/scripts/etcd-env.sh

# No scale-down removes the first pod, so the cluster never shrinks to a pod that does not return.
if enabled ETCD_DISABLE_PRESTOP || [[ $ETCD_NAME == *-0 ]]; then
	exit 0
fi
own=${ETCD_ADVERTISE_CLIENT_URLS%%,*} endpoints=
IFS=, read -ra members <<<"$ETCD_INITIAL_CLUSTER"
for name in "${members[@]%%=*}"; do
	[[ $name == "$ETCD_NAME" ]] || endpoints+=,${own/$ETCD_NAME/$name}
done
connect "${endpoints#,}"
is_own() { [[ $1 == "$ETCD_NAME" ]]; }
remove_members is_own
