package config

import "testing"

func TestEmptyValues(t *testing.T) {
	const (
		clients = "--listen-client-urls=https://h:1 --cert-file=c --key-file=k "
		peers   = "--listen-peer-urls=https://h:2 --peer-cert-file=c --peer-key-file=k "
		file    = "listen-client-urls: https://h:1\ncert-file: c\nkey-file: k\n"
	)
	expectStarts(t, []sources{
		{args: clients + "--trusted-ca-file=", want: "--trusted-ca-file is empty"},
		{args: clients, env: "KVORUM_TRUSTED_CA_FILE=", want: "KVORUM_TRUSTED_CA_FILE is empty"},
		{args: clients + "--trusted-ca-file=a --client-crl-file=", want: "--client-crl-file is"},
		{args: peers + "--peer-trusted-ca-file=", want: "--peer-trusted-ca-file is empty"},
		{args: peers + "--peer-cert-allowed-cn=", want: "--peer-cert-allowed-cn is empty"},
		{args: peers, env: "ETCD_PEER_CERT_ALLOWED_CN=,", want: "ALLOWED_CN is empty"},
		{file: file, args: "--trusted-ca-file=", want: "--trusted-ca-file is empty"},
		{args: "--audit-log=", want: "--audit-log is empty"},
		{args: "--config-file=", want: "--config-file is empty"},
		{args: "--data-dir=", want: "--data-dir is empty"},
		{args: "--join=", want: "--join is empty"},
		{args: "--initial-cluster=", want: "--initial-cluster is empty"},
		{
			args: clients + "--client-cert-auth=false --trusted-ca-file=a --client-crl-file=",
			want: "--client-crl-file is empty",
		},
		{env: "ETCD_AUDIT_LOG=", want: "ETCD_AUDIT_LOG is empty"},
		{env: "ETCD_ARCHIVE=./a ETCD_ARCHIVE_KEY=", want: "--archive-key is empty"},
		{env: "KVORUM_ARCHIVE=", want: "KVORUM_ARCHIVE is empty"},
		{env: "KVORUM_INITIAL_SNAPSHOT=", want: "KVORUM_INITIAL_SNAPSHOT is empty"},
		{file: "archive: ./a\narchive-all-days:", want: "archive-all-days on line 2 is empty"},
		{file: "witness:", want: "the key witness on line 1 is empty"},
		{file: "user-rate-limits: []", want: "the key user-rate-limits on line 1 is empty"},
		{file: "audit-log: a\naudit-log-reads: ['']", want: "audit-log-reads on line 2 is empty"},
		{file: "strict-auth: ''", want: "the key strict-auth on line 1 is empty"},
		{args: "--initial-root-password --name=a", want: "requires a value"},

		{args: "--trusted-ca-file= --peer-cert-allowed-cn= --client-crl-file="}, // no TLS
		{args: "--auth-token= --cipher-suites= --wal-dir= --cors= --listen-metrics-urls="},
		{args: peers + "--peer-trusted-ca-file=a --peer-cert-allowed-cn= " +
			"--peer-cert-allowed-hostname=h"},
		{args: clients, env: "ETCD_TRUSTED_CA_FILE= ETCD_DATA_DIR= ETCD_CONFIG_FILE="},
		{args: clients + "--client-cert-auth=false --trusted-ca-file= --client-crl-file="},
		{args: peers + "--peer-client-cert-auth=false --peer-cert-allowed-cn="},
		{args: "--auto-compaction-retention=", env: "ETCD_ARCHIVE= ETCD_JOIN="},
		{args: "--initial-cluster= --join=http://h:1"},
		{file: file + "trusted-ca-file: ''\ndata-dir:\npeer-transport-security: {allowed-cn: }"},
		{file: "audit-log: a", env: "KVORUM_AUDIT_LOG="},
	})
}

func TestEmptyListsDoNotAllowAll(t *testing.T) {
	for _, value := range []string{"", "''", "[]", "['']"} {
		cfg, err := sources{file: "cors: " + value + "\nhost-whitelist: " + value}.load(t)
		if err != nil {
			t.Fatal(err)
		}
		if len(cfg.HTTP.CORS)+len(cfg.HTTP.Hosts) > 0 {
			t.Errorf("%s: origins %q, hosts %q", value, cfg.HTTP.CORS, cfg.HTTP.Hosts)
		}
	}
}

func TestBareRelativeLocations(t *testing.T) {
	expectStarts(t, []sources{
		{args: "--archive=bucket/prefix", want: "write s3://bucket/prefix, ./bucket/prefix"},
		{args: "--witness=bucket", want: "--witness"},
		{args: "--archive=./bucket/prefix --witness=../bucket"},
	})
}
