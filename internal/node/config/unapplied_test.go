package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/node"
)

// sources holds a member's command line, its environment and the content of its configuration file.
// want is a part of the expected error, or empty if the member must start.
type sources struct{ args, env, file, want string }

func (s sources) load(t *testing.T) (*node.Config, error) {
	t.Helper()
	if s.file != "" {
		s.args += " --config-file=f"
	}
	flags, err := Load(Input{
		Arguments: strings.Fields(s.args), Environment: strings.Fields(s.env),
		ReadFile: func(string) ([]byte, error) { return []byte(s.file), nil },
	})
	if err != nil {
		return nil, err
	}
	return NodeConfig(flags)
}

func expectStarts(t *testing.T, cases []sources) {
	t.Helper()
	for _, c := range cases {
		_, err := c.load(t)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

const (
	clientBlock = "client-transport-security:\n  cert-file: a\n"
	peerBlock   = "peer-transport-security:\n  cert-file: a\n"
	// These turn TLS on, so that the settings of a port matter.
	clientHTTPS = "listen-client-urls: https://h:1\n" + clientBlock
	peerHTTPS   = "listen-peer-urls: https://h:2\n" + peerBlock
)

func TestIgnoredProtectionPreventsTheStart(t *testing.T) {
	expectStarts(t, []sources{
		{file: "initial-root-pasword: x", want: "did you mean initial-root-password?"},
		{file: "initialRootPassword: x", want: "initialrootpassword"},
		{file: "root-password: x", want: "root-password"},
		{file: "archive: ./a\narchive_key: k", want: "archive_key on line 2"},
		{file: "archive: ./a\narchive_all_days: 90", want: "did you mean archive-all-days?"},
		{file: "archiv: ./a", want: "archiv on"},
		{file: "archive: ./a\narchive-keyfile: k", want: "a similar key is archive-key"},
		{file: "archive: ./a\narchive-retention: 90", want: "archive-retention"},
		{file: "archiveDirectory: ./a", want: "archivedirectory"},
		{file: "backup: {location: ./a}", want: "backup.location"},
		{file: "witness-dir: ./a", want: "witness-dir"},
		{file: "read-only-console: true", want: "a similar key is console-read-only"},
		{env: "KVORUM_ARCHIVE_DIR=./a", want: "KVORUM_ARCHIVE_DIR is unknown"},
		{env: "ETCD_ARCHIVE=./a ETCD_ARCHIVE_KEYFILE=k", want: "is KVORUM_ARCHIVE_KEY)"},
		{file: "strictauth: true", want: "the key strictauth"},
		{file: "enable-auth: true", want: "the key enable-auth"},
		{file: "crl-file: x", want: "the key crl-file on line 1"},
		{file: "auth_token: jwt", want: "auth_token"},
		{file: clientBlock + "  client_cert_auth: true", want: "client_cert_auth"},
		{file: clientHTTPS + "  ca-file: a", want: "client-transport-security.ca-file"},
		{file: clientHTTPS + "  ca-file: a\n  trusted-ca-file: b", want: "security.ca-file"},
		{file: peerHTTPS + "  ca-file: a\ntrusted-ca-file: a", want: "ca-file"},
		{file: peerBlock + "  peer-client-cert-auth: true", want: "cert-auth"},

		{file: clientBlock + "  initial-root-password: x", want: "security.initial-root-password"},
		{file: "etcd: {options: {archive: ./a}}", want: "etcd.options.archive"},
		{file: "peer_transport_security: {allowed-cn: a}", want: "peer-transport-security.allowed-cn"},
		{file: "name: a\n---\nzone: a\n---\naudit-log: a", want: "not in the first YAML document"},

		{file: clientHTTPS + "client-transport-security: {}", want: "line 4 repeats"},
		{file: "strict-auth: true\nstrict-auth: false", want: "line 2 repeats strict-auth"},
		{file: "client-crl-file: a\nclient-crl-file: b", want: "repeats client-crl-file"},
		{file: clientHTTPS + "  trusted-ca-file: ''\ntrusted-ca-file: a", want: "overrides"},
		{args: "--strict-auth --strict-auth=false", want: "--strict-auth overrides"},
		{args: "--strict-auth=false", env: "KVORUM_STRICT_AUTH=1", want: "KVORUM_STRICT_AUTH"},
		{env: "KVORUM_PEER_CRL_FILE=a ETCD_PEER_CRL_FILE=b", want: "ETCD_PEER_CRL_FILE"},

		{file: clientHTTPS, args: "--trusted-ca-file=a", want: "disables --trusted-ca-file"},
		{file: clientHTTPS + "trusted-ca-file: b", args: "--trusted-ca-file=a", want: "disables"},
		{file: "name: a", env: "ETCD_CLIENT_CRL_FILE=x", want: "ETCD_CLIENT_CRL_FILE"},
		{file: "strict-auth: false", env: "KVORUM_STRICT_AUTH=true", want: "KVORUM_STRICT_AUTH"},
		{
			file: "listen-client-urls: http://h:1", args: "--listen-client-urls=https://h:1",
			want: "--listen-client-urls",
		},
		{file: clientBlock, args: "--listen-client-urls=https://h:1", want: "disables --listen"},
		{file: "trusted-ca-file: a\nclient_cert_auth: true", want: "client_cert_auth"},
		{args: "--config=member.yml", want: "did you mean --config-file member.yml?"},

		{args: clientTLS, env: "ETCD_CA_FILE=x", want: "did you mean KVORUM_TRUSTED_CA_FILE?"},
		{args: clientTLS, env: "ETCD_TRUSTED_CA=x", want: "ETCD_TRUSTED_CA"},
		{env: "KVORUM_INITIAL_ROOT_PASWORD=x", want: "KVORUM_INITIAL_ROOT_PASWORD"},
		{env: "KVORUM_INITIAL_ROOT_PASSWORD_FILE=x", want: "PASSWORD_FILE"},
		{env: "ETCD_INITIAL_ROOT_PASSWORD=x", want: "ETCD_INITIAL_ROOT_PASSWORD"},
		{env: "ETCD_CFG_CLIENT_CERT_AUTH=true", want: "ETCD_CFG_CLIENT_CERT_AUTH"},
		{args: clientTLS, env: "ETCD_CFG_CLIENT_TRUSTED_CA_FILE=a", want: "KVORUM_TRUSTED_CA_FILE"},
		{args: peerTLS, env: "ETCD_PEER_CA_FILE=x", want: "KVORUM_PEER_TRUSTED_CA_FILE"},
		{args: peerTLS, env: "ETCD_CIPHER_SUITE=x", want: "ETCD_CIPHER_SUITE "},
		{env: "ETCD_AUDIT_LOG_PATH=x", want: "KVORUM_AUDIT_LOG"},
		{env: "KVORUM_ARCHIVE_URL=s3://b", want: "KVORUM_ARCHIVE_URL"},
		{env: "KVORUM_STATEFULSET=a", want: "requires --discover"},
		{
			file: "name: a", env: "ETCD_LISTEN_CLIENT_URLS=https://h:1 ETCD_AUTO_TLS=true",
			want: "disables ETCD_AUTO_TLS",
		},
		{file: "name: a", env: "ETCD_BCRYPT_COST=12", want: "disables ETCD_BCRYPT_COST"},
		{file: "name: a", env: "ETCD_AUTH_TOKEN_TTL=60", want: "disables ETCD_AUTH_TOKEN_TTL"},

		{env: "ETCD_DISCOVERY_SVR=example.test", want: "KVORUM_DISCOVERY_SRV"},
		{file: "data_dir: /data", want: "data_dir"},
		{file: "name: a", args: "--initial-cluster=a=http://a:1,b=http://b:1", want: "disables"},
		{env: "KVORUM_JION=http://a:1", want: "KVORUM_JOIN"},
	})
}

func TestHarmlessIgnoredSettingsStart(t *testing.T) {
	const (
		clientTLS = clientHTTPS + "  key-file: k\n"
		peerTLS   = peerHTTPS + "  key-file: k\n"
	)
	expectStarts(t, []sources{
		{file: clientTLS + "  ca-file: a\n  trusted-ca-file: a"},
		{file: peerTLS + "  trusted-ca-file: a\n  ca-file: a\npeer-ca-file: a"},
		{file: peerTLS + "  trusted-ca-file: a\n  peer-client-cert-auth: yes"},
		{file: peerTLS + "  peer-auto-tls: false\n  ca-file:\n  log-level: debug"},
		{file: clientTLS + "cert-file: b\nproxy: off\nautopilt: true\nauth: {enabled: no}"},
		{file: clientBlock + clientTLS},
		{file: "strict-auth: false\nstrict-auth: true"},
		{file: "x-tls: &tls {auto-tls: yes}\npeer-transport-security: *tls\n" +
			"listen-peer-urls: https://h:2"},
		{file: "name: a", env: "ETCD_AUTH_TOKEN=jwt ETCD_CLIENT_CERT_AUTH=false KVORUM_DATA_DIR=."},
		{file: "data-dir: a", env: "ETCD_DATA_DIR=/b ETCD_NAME=b"},
		{file: "audit-log: a", env: "KVORUM_AUDIT_LOG=b"},
		{
			args: "--listen-client-urls=https://h:1 --auto-tls --trusted-ca-file=a",
			env:  "ETCD_TRUSTED_CA_FILE=b ETCD_CA_FILE=a",
		},
		{args: "--strict-auth", env: "KVORUM_STRICT_AUTH=0"},
		// The variables of clients, of scripts, and of Kubernetes services.
		{env: "KVORUM_CERT=a KVORUM_KEY=a KVORUM_CACERT=a KVORUM_PASSWORD=a ETCD_CLIENT_CERT=a"},
		{env: "ETCD_EXTRA_AUTH_FLAGS=a ETCD_CERT_DIR=a ETCD_CONF_FILE=a ETCD_CFG_LOG_LEVEL=debug"},
		{env: "ETCD_TLS_SERVICE_HOST=a KVORUM_ARCHIVE_PORT=a KVORUM_WITNESS_PORT=a"},
		{env: "KVORUM_ARCHIVE_SERVICE_HOST=a KVORUM_ARCHIVE_SERVICE_PORT_S3=1 KVORUM_PORT=a"},
		{env: "KVORUM_WITNESS_PORT_2379_TCP=a KVORUM_WITNESS_PORT_2379_TCP_ADDR=a"},
		{env: "ETCD_RELEASE_ARCHIVE=a ETCD_BACKUP_DIR=a KVORUM_ARCHIVE_ENABLED=no"},
		{env: "ETCD_ARCHIVE_URI=a ETCD_ARCHIVE_URL=a ETCD_ARCHIVE_ROOT=a ETCD_WITNESS_HOST=a"},
		{env: "ETCD_CA_FILE=a ETCD_CA_CERT_FILE=a ETCD_KEYFILE=a ETCD_PEER_CERT=a"},
		{args: clientMTLS, env: "ETCD_CA_FILE=/on/the/host ETCD_PEER_CA_FILE=a"},
		{args: "--initial-cluster=default=http://h:2", env: "ETCD_DISCOVERY_URL=a"},
		// The value in use is the safer one.
		{file: "name: a", env: "ETCD_BCRYPT_COST=4 ETCD_AUTH_TOKEN_TTL=3600"},
		{file: peerTLS + "  insecure-skip-verify: true"},
	})
}

func TestVariablesOfScriptsSetNoFlag(t *testing.T) {
	for _, variable := range []string{
		"ETCD_ARCHIVE=etcd-v3.5.21-linux-amd64.tar.gz", "ETCD_ARCHIVE=/tmp/etcd.zip",
		"ETCD_JOIN=no", "ETCD_DISCOVER=true", "ETCD_STATEFULSET=etcd", "ETCD_TRANSPORT=https",
	} {
		cfg, err := sources{env: variable}.load(t)
		if err != nil || cfg.Server.Archive != nil || cfg.HasPeers || cfg.Set != nil {
			t.Errorf("%s has an effect (error %v)", variable, err)
		}
	}
	cfg, err := sources{env: "ETCD_ARCHIVE=./a ETCD_JOIN=h:1"}.load(t)
	if err != nil || cfg.Server.Archive == nil || !cfg.HasPeers {
		t.Errorf("Kvorum's variables have no effect (error %v)", err)
	}
}

func TestEditedProtectionIsReported(t *testing.T) {
	text := "zone: a"
	running, err := Load(Input{
		Arguments: []string{"--config-file=f"},
		ReadFile:  func(string) ([]byte, error) { return []byte(text), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	text = "zone: b\nclient-crl-file: x"
	got := strings.Join(running.UnappliedSecurity(), "; ")
	if got != "the change of client-crl-file in f requires a restart" {
		t.Errorf("got %q", got)
	}
}
