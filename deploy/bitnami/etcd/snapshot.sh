#!/bin/bash
# The charts' snapshot job. It keeps the new snapshot and ETCD_SNAPSHOT_HISTORY_LIMIT older ones.
set -euo pipefail
# shellcheck source=deploy/bitnami/libetcd.sh
. /opt/bitnami/scripts/libetcd.sh
# shellcheck source=deploy/bitnami/etcd-env.sh
. /opt/bitnami/scripts/etcd-env.sh

revision() { kvorum snapshot status "$1" -o json | grep -o '"revision": *[0-9]*' | tr -dc 0-9; }

# A restore adds this to the revision. The remainder shows whether the cluster went back in time.
bump=1000000000
limit=${ETCD_SNAPSHOT_HISTORY_LIMIT:-1}
[[ $limit =~ ^[0-9]+$ ]] || fail "invalid ETCD_SNAPSHOT_HISTORY_LIMIT \"$limit\": expected a number"
own=${ETCD_ADVERTISE_CLIENT_URLS%%,*}
endpoints=("$own")
if [[ -n ${ETCD_CLUSTER_DOMAIN:-} ]]; then # any quorum of up to nine includes one of these pods
	endpoints=("http${ETCD_CERT_FILE:+s}://$MY_STS_NAME"-{0..4}".$ETCD_CLUSTER_DOMAIN:${own##*:}")
fi
for endpoint in "${endpoints[@]}"; do
	connect "$endpoint"
	# This needs a quorum, so that no stale snapshot displaces a better one.
	kvorum member list >/dev/null || continue
	mkdir -p "$ETCD_SNAPSHOTS_DIR"
	new=$ETCD_SNAPSHOTS_DIR/db-$(date -u +%Y-%m-%d_%H-%M)
	kvorum snapshot save "$new"
	current=$(revision "$new")
	list_snapshots | sort -r | while read -r file; do
		if [[ $file == "$new" ]] || ((limit-- > 0)); then
			continue
		elif old=$(revision "$file") && ((old <= current && old % bump <= current % bump)); then
			rm "$file"
		else
			log "keeping $file: it is unreadable, or has writes that the cluster may lack"
		fi
	done
	exit 0
done
fail "no member with a quorum responded; no snapshot was saved"
