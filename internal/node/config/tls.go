package config

import (
	"net/url"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/address"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// addTLS reads the TLS flags that apply to both the client and the peer URLs, or that are inverted.
func (s *builder) addTLS() {
	f := s.flags
	for _, t := range []*node.TLS{&s.ClientTLS, &s.PeerTLS} {
		t.Options.CipherSuites = f.List("cipher-suites")
		t.Options.MinVersion = f.Text("tls-min-version")
		t.Options.MaxVersion = f.Text("tls-max-version")
		t.ValidYears = f.Int("self-signed-cert-validity")
	}
	s.PeerTLS.Options.CheckAddress = !f.Bool("peer-skip-client-san-verification")
}

// checkTLS validates the TLS options, and checks that every TLS listen URL has a certificate.
func (s *builder) checkTLS() error {
	for _, t := range []struct {
		node.TLS
		certFlag, autoFlag string
		urls               []*url.URL
	}{
		{
			s.ClientTLS, "cert-file", "auto-tls",
			slices.Concat(s.Clients, s.HTTPClients, s.Metrics, s.REST),
		},
		{s.PeerTLS, "peer-cert-file", "peer-auto-tls", s.Peers},
	} {
		i := slices.IndexFunc(t.urls, address.Secure)
		checked := t.Options
		if i < 0 { // without a TLS listener, etcd checks only ciphers and versions
			checked = tlsconfig.Options{
				CipherSuites: checked.CipherSuites, MinVersion: checked.MinVersion,
				MaxVersion: checked.MaxVersion,
			}
		}
		if err := checked.Check(); err != nil {
			return usage.Errorf("--%s and related flags: %w", t.certFlag, err)
		}
		switch {
		case t.Options.HasCertificate() || t.Auto || i < 0:
			continue
		case slices.Contains(s.Metrics, t.urls[i]): // the message starts with etcd's text
			return usage.Errorf("client TLS key/cert (--cert-file, --key-file) must be provided "+
				"for metrics secure url %s; --auto-tls generates a certificate", t.urls[i])
		}
		return usage.Errorf("no certificate is configured for %s: set --%s and --%s, or generate "+
			"one with --%s", t.urls[i], t.certFlag, strings.Replace(t.certFlag, "cert", "key", 1),
			t.autoFlag)
	}
	return nil
}
