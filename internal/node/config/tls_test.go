package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The flags of a port with TLS, and of one that also has a CA.
const (
	clientTLS = "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://h:1 " +
		"--cert-file=c --key-file=k "
	peerTLS    = "--listen-peer-urls=https://127.0.0.1:2 --peer-cert-file=c --peer-key-file=k "
	clientMTLS = clientTLS + "--trusted-ca-file=ca "
	peerMTLS   = peerTLS + "--peer-trusted-ca-file=ca "
)

func TestCertificateRestrictionsMustTakeEffect(t *testing.T) {
	withData := t.TempDir()
	for _, file := range []string{"member/wal/0000000000000000-0000000000000000.wal",
		"member/snap/db"} {
		path := filepath.Join(withData, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("data"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	started := "--data-dir=" + withData + " "
	const (
		files      = "--cert-file=c --key-file=k --trusted-ca-file=ca "
		peerFiles  = "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca "
		mixed      = "--listen-client-urls=https://127.0.0.1:1,http://127.0.0.1:3 "
		metrics    = "--listen-metrics-urls=https://127.0.0.1:3 "
		remote     = "--listen-client-urls=http://0.0.0.0:1 --advertise-client-urls=http://h:1 "
		remotePeer = "--listen-peer-urls=http://10.0.0.1:2 "
	)
	cases := map[string]string{ // the error, by the arguments
		clientMTLS + mixed + "--client-cert-auth":       "",
		started + files + "--client-cert-auth":          "",
		started + peerFiles + "--peer-client-cert-auth": "",
		started + "--peer-trusted-ca-file=ca":           "",
		remote + files + "--join=https://h:1":           "",

		files + remote:         "--trusted-ca-file has no effect",
		peerFiles + remotePeer: "--peer-trusted-ca-file has no effect",

		files + metrics + "--client-cert-auth": "no client URL uses TLS",
		"--shared-crl-file=l":                  "requires --trusted-ca-file or",
	}
	for _, flag := range []string{
		"--client-cert-auth", "--client-cert-allowed-cn=a", "--client-cert-allowed-hostname=a",
		"--client-crl-file=l",
	} {
		cases[clientMTLS+flag] = ""
		cases[clientTLS+flag] = "requires --trusted-ca-file"
		cases[files+flag] = "no client URL uses TLS"
		cases[started+flag] = "no client URL uses TLS"
	}
	for _, flag := range []string{
		"--peer-client-cert-auth", "--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=a",
		"--peer-crl-file=l",
	} {
		cases[peerMTLS+flag] = ""
		cases[peerTLS+flag] = "requires --peer-trusted-ca-file"
		cases[peerFiles+flag] = "no peer URL uses TLS"
		cases[started+flag] = "no peer URL uses TLS"
	}
	const unencrypted, onlyWithData = "is not encrypted", "without data does not start"
	for flags, want := range map[string]string{
		remote + "--cert-file=c --key-file=k":               unencrypted,
		remote + "--auto-tls":                               unencrypted,
		remotePeer + "--peer-cert-file=c --peer-key-file=k": unencrypted,
		remotePeer + "--peer-auto-tls":                      unencrypted,

		files:     unencrypted,
		peerFiles: unencrypted,
		remote + files + "--client-cert-auth=false":              unencrypted,
		remotePeer + peerFiles + "--peer-client-cert-auth=false": unencrypted,
		remote + files + peerMTLS:                                unencrypted,
		remotePeer + peerFiles + clientMTLS:                      unencrypted,

		started + remote + files:                        onlyWithData,
		started + peerFiles + "--peer-client-cert-auth": onlyWithData,
	} {
		_, warnings, err := load(t, flags, "")
		if err != nil || !strings.Contains(warnings, want) {
			t.Errorf("%s: error %v, warnings %s", flags, err, warnings)
		}
		if !strings.Contains(warnings, "and the advertised URLs") {
			t.Errorf("%s: the advice would disconnect a running member: %s", flags, warnings)
		}
	}
	cases[metrics+"--auto-tls"] = ""
	for args, want := range cases {
		_, _, err := load(t, args, "")
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}
