package auth

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
)

func TestClientAddress(t *testing.T) {
	for want, client := range map[string]Client{
		"192.0.2.1:7": NewClient(GRPC, "[::ffff:192.0.2.1]:7", ""),
		"unix":        NewClient(GRPC, "@", ""),
		"embedded":    {API: Embedded},
		"internal":    {},
	} {
		if got := client.Address(); got != want {
			t.Errorf("%+v has the address %s, want %s", client, got, want)
		}
	}
}

func TestOnlyVerifiedCertificatesHaveAName(t *testing.T) {
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: "root"}}}
	for state, want := range map[*tls.ConnectionState]string{
		nil:                       "",
		{PeerCertificates: chain}: "",
		{VerifiedChains: [][]*x509.Certificate{nil, chain}}: "root",
	} {
		if got := CommonNameOf(state); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
