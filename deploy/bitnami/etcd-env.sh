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
	[[ -n ${!file:-} ]] || continue
	if [[ ! -f ${!file} || ! -r ${!file} || -z $(<"${!file}") ]]; then
		echo "kvorum: $file: ${!file} is missing, empty or not readable by user $UID" >&2
		exit 1
	fi
	export "$name=$(<"${!file}")"
	unset "$file"
done

export ETCD_DATA_DIR=/bitnami/etcd/data # Bitnami's image ignores any other value
export ETCD_LISTEN_CLIENT_URLS=${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}
export ETCD_ADVERTISE_CLIENT_URLS=${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}
: "${ETCD_SNAPSHOTS_DIR:=/snapshots}" "${ETCD_INIT_SNAPSHOTS_DIR:=/init-snapshot}"
