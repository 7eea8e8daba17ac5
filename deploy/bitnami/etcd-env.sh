# shellcheck shell=bash
# Reads the variables of Bitnami's etcd image, and applies its defaults.

# Each of these variables has a second form, NAME_FILE, which takes precedence.
for name in ALLOW_NONE_AUTHENTICATION ETCD_{ROOT_PASSWORD,NAME,LOG_LEVEL,ON_K8S,CLUSTER_DOMAIN} \
	ETCD_{START_FROM_SNAPSHOT,DISASTER_RECOVERY,{,INIT_}SNAPSHOTS_DIR,INIT_SNAPSHOT_FILENAME} \
	ETCD_{SNAPSHOT_HISTORY_LIMIT,PREUPGRADE_START_DELAY,DISABLE_PRESTOP,EXTRA_AUTH_FLAGS} \
	ETCD_{{LISTEN,ADVERTISE}_CLIENT,{LISTEN,INITIAL_ADVERTISE}_PEER}_URLS \
	ETCD_INITIAL_CLUSTER{,_TOKEN,_STATE} \
	ETCD_{{,PEER_}AUTO_TLS,{CERT,KEY,TRUSTED_CA}_FILE,CLIENT_CERT_AUTH}; do
	file=${name}_FILE
	if [[ -z ${!file:-} ]]; then
		unset "$file" # the member rejects an empty ETCD_ROOT_PASSWORD_FILE
		continue
	fi
	if [[ ! -f ${!file} || ! -r ${!file} || -z $(<"${!file}") ]]; then
		echo "kvorum: $file: ${!file} is missing, empty or not readable by user $UID" >&2
		exit 1
	fi
	export "$name=$(<"${!file}")"
	unset "$file"
done

# select_data_dir GIVEN DEFAULT prints the data directory. Bitnami's older images obey ETCD_DATA_DIR,
# and later ones ignore it, so only the files show which directory was in use.
select_data_dir() {
	# A directory that cannot be read may have data.
	has_data() { [[ -e $1/member || -e $1/.autopilot || -d $1 && ! -x $1 ]]; }
	is_volume() { [[ ! -d $1 || $(stat -c %d "$1") != "$(stat -c %d /opt/bitnami/scripts)" ]]; }
	if [[ $1 == "$2" || $1 -ef $2 ]]; then
		echo "$2"
	elif [[ -d $1/member && -d $2/member && ! -d $2/member/snap/kvorum ]]; then
		echo "kvorum: both $1 (ETCD_DATA_DIR) and $2 have data: move the outdated one away" >&2
		return 1
	elif ! has_data "$2" && { has_data "$1" || { ! is_volume "$2" && [[ -w $1 ]]; }; }; then
		echo "$1"
	else
		echo "kvorum: ignoring ETCD_DATA_DIR=$1, as Bitnami's later images do; using $2" >&2
		echo "$2"
	fi
}
ETCD_DATA_DIR=$(select_data_dir "${ETCD_DATA_DIR:-/bitnami/etcd/data}" /bitnami/etcd/data) || exit
export ETCD_DATA_DIR
export ETCD_LISTEN_CLIENT_URLS=${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}
export ETCD_ADVERTISE_CLIENT_URLS=${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}
: "${ETCD_SNAPSHOTS_DIR:=/snapshots}" "${ETCD_INIT_SNAPSHOTS_DIR:=/init-snapshot}"
