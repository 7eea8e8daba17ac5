# shellcheck shell=bash
# Functions for the scripts in etcd/, and for the defragmentation job of Bitnami's chart.

log() { echo "kvorum: $*" >&2; }

fail() {
	log "$@"
	exit 1
}

# enabled NAME succeeds if a boolean variable is true. A misspelled value is not taken as false.
enabled() {
	local value=${!1:-no}
	case ${value,,} in
	yes | true | 1) return 0 ;;
	no | false | 0) return 1 ;;
	esac
	fail "invalid $1 \"$value\": expected yes or no"
}

# connect ENDPOINTS configures etcdctl and kvorum, without a password on their command lines.
connect() {
	export ETCDCTL_ENDPOINTS=$1 KVORUM_ENDPOINTS=$1
	[[ -z ${ETCD_ROOT_PASSWORD:-} ]] || export ETCDCTL_USER=root ETCDCTL_PASSWORD=$ETCD_ROOT_PASSWORD
	[[ ! -f ${ETCD_CERT_FILE:-} ]] || export ETCDCTL_CERT=$ETCD_CERT_FILE ETCDCTL_KEY=$ETCD_KEY_FILE
	local ca=${ETCD_TRUSTED_CA_FILE:-${ETCD_CERT_FILE:-}} # the members share one certificate
	[[ ! -f $ca ]] || export ETCDCTL_CACERT=${ETCDCTL_CACERT:-$ca}
	case ${ETCD_EXTRA_AUTH_FLAGS:-} in
	"") ! enabled ETCD_AUTO_TLS || export ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true ;;
	--insecure-skip-tls-verify) export ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true ;;
	*) fail "ETCD_EXTRA_AUTH_FLAGS supports only --insecure-skip-tls-verify: set ETCDCTL_ variables" ;;
	esac
}

# etcdctl_auth_flags prints root's credentials. The chart's job sets its TLS options itself.
etcdctl_auth_flags() { echo "${ETCD_ROOT_PASSWORD:+--user=root:$ETCD_ROOT_PASSWORD}"; }

# list_snapshots prints the complete files of the snapshot job, the oldest first.
list_snapshots() {
	local file
	[[ -d $ETCD_SNAPSHOTS_DIR && -r $ETCD_SNAPSHOTS_DIR && -x $ETCD_SNAPSHOTS_DIR ]] ||
		fail "cannot list the snapshots in $ETCD_SNAPSHOTS_DIR: mount it, readable by user $UID"
	for file in "$ETCD_SNAPSHOTS_DIR"/db-????-??-??_??-??; do
		[[ ! -f $file ]] || echo "$file"
	done
}

# remove_members TEST removes each member for whose name the function TEST succeeds. The cluster
# rejects a removal that endangers its quorum, which is often temporary.
remove_members() {
	local deadline=$((SECONDS + 15)) list id name
	while ((SECONDS < deadline)); do
		if list=$(ETCDCTL_WRITE_OUT=simple etcdctl member list); then
			while IFS=, read -r id _ name _; do
				if [[ -n ${name# } ]] && "$1" "${name# }"; then
					etcdctl member remove "$id" || sleep 1
					continue 2
				fi
			done <<<"$list"
			return 0
		fi
		sleep 1
	done
	fail "failed to update the member list: check the cluster with \"kvorum status\""
}
