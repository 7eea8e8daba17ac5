#!/bin/bash
# The charts' snapshot job. It keeps the new snapshot and ETCD_SNAPSHOT_HISTORY_LIMIT older ones.
set -euo pipefail
# shellcheck source=deploy/bitnami/libetcd.sh
. /opt/bitnami/scripts/libetcd.sh
# shellcheck source=deploy/bitnami/etcd-env.sh
. /opt/bitnami/scripts/etcd-env.sh

# has_reached NEW OLD compares two outputs of "kvorum snapshot status". A higher revision does not
# suffice, because it jumps when a cluster goes back in time. The Raft index starts over after a
# restore, and jumps by one billion in a recovery.
has_reached() {
	local bump=1000000000 fields='"revision": *([0-9]+).*"consistent_index": *([0-9]+)'
	[[ $1$2 =~ $fields.*$fields ]] &&
		((BASH_REMATCH[1] >= BASH_REMATCH[3] && BASH_REMATCH[2] % bump >= BASH_REMATCH[4] % bump))
}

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
	# A snapshot that is stale or lacks logical clusters is kept, and fails the job after the cleanup.
	status=0
	kvorum snapshot save "$new" || status=$?
	current=$(kvorum snapshot status "$new" -o json)
	list_snapshots | sort -r | while read -r file; do
		if [[ $file == "$new" ]] || ((limit-- > 0)); then
			continue
		elif old=$(kvorum snapshot status "$file" -o json) && has_reached "$current" "$old"; then
			rm "$file"
		else
			log "keeping $file: it is unreadable, or has writes that the cluster may lack"
		fi
	done
	exit "$status"
done
fail "no member with a quorum responded; no snapshot was saved"
