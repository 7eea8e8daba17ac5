package config

import (
	"strings"
	"testing"
)

func TestUnappliedSecurity(t *testing.T) {
	const block = "client-transport-security:\n  cert-file: a\n"
	for _, c := range []struct{ file, edit, variable, want string }{
		{file: block + "  client-crl-file: x", want: "client-transport-security.client-crl-file"},
		{file: "crl-file: x", want: "the key crl-file on line 1"},
		{file: "strictauth: true", want: "the key strictauth"},
		{file: block + block, want: "an earlier client-transport-security"},
		{file: block + "cert-file: b", want: "overrides cert-file"},
		{variable: "ETCD_CLIENT_CRL_FILE=x", want: "ETCD_CLIENT_CRL_FILE"},
		{variable: "ETCD_CA_FILE=x", want: "ETCD_CA_FILE"},
		{edit: "client-crl-file: x", want: "client-crl-file in f requires a restart"},
		{file: block + "  ca-file: a", want: "client-transport-security.ca-file"},
		{file: block + "  ca-file: a\n  trusted-ca-file: b", want: "security.ca-file"},
		{file: "peer-transport-security: {ca-file: a}\ntrusted-ca-file: a", want: "ca-file"},
		{file: "peer-transport-security: {peer-client-cert-auth: true}", want: "cert-auth"},

		{file: block + "  ca-file: a\n  trusted-ca-file: a"},
		{file: "peer-transport-security: {trusted-ca-file: a, ca-file: a}\npeer-ca-file: a"},
		{file: "peer-transport-security: {peer-client-cert-auth: yes, client-cert-auth: true}"},
		{file: "peer-transport-security: {peer-auto-tls: false}"},
		{file: block + "  crl-file: x\n  ca-file:\ncert-file: a\nproxy: off\nautopilt: true"},
		{file: "strict-auth: false\nstrict-auth: true\nzone: a", edit: "\nzone: b"},
		{file: "archive-key: a", variable: "KVORUM_ARCHIVE_KEY=b"},
		{variable: "KVORUM_CERT=root.crt"},
		{variable: "ETCD_NAME=a"},
	} {
		text := c.file
		running, err := Load(Input{
			Arguments: []string{"--config-file=f"}, Environment: []string{c.variable},
			ReadFile: func(string) ([]byte, error) { return []byte(text), nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		text += c.edit
		got := strings.Join(running.UnappliedSecurity(), "; ")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestUnappliedSecurityOfOverriddenVariable(t *testing.T) {
	for _, c := range []struct{ flags, variables, want string }{
		{"--client-cert-auth=false", "ETCD_CLIENT_CERT_AUTH=true", "ETCD_CLIENT_CERT_AUTH"},
		{"--client-crl-file=", "ETCD_CLIENT_CRL_FILE=a", "ETCD_CLIENT_CRL_FILE"},
		{"", "KVORUM_PEER_CRL_FILE=a ETCD_PEER_CRL_FILE=b", "ETCD_PEER_CRL_FILE"},
		{"--config-file=f --shared-crl-file=a", "KVORUM_SHARED_CRL_FILE=b", "SHARED_CRL_FILE"},

		{"--client-crl-file=a", "ETCD_CLIENT_CRL_FILE=a", ""},
		{"--client-cert-auth", "ETCD_CLIENT_CERT_AUTH=1", ""},
		{"--client-cert-auth", "ETCD_CLIENT_CERT_AUTH=false", ""},
		{"--config-file=f --strict-auth", "KVORUM_STRICT_AUTH=0", ""},
		{"--name=a", "ETCD_NAME=b", ""},
	} {
		running, err := Load(Input{
			Arguments: strings.Fields(c.flags), Environment: strings.Fields(c.variables),
			ReadFile: func(string) ([]byte, error) { return []byte("{}"), nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(running.UnappliedSecurity(), "; ")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
