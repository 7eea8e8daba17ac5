package config

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/netutil"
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

// tlsPort has the settings of the client URLs or of the peer URLs.
type tlsPort struct {
	node.TLS
	// kind is "client" or "peer", and prefix starts the names of most of its flags.
	kind, prefix string
	// urls serve the clients or the peers. metrics only use the same TLS settings.
	urls, metrics []*url.URL
	// dialFlags name the URLs whose servers the member verifies with the port's CA.
	dialFlags []string
}

// checkTLS validates the TLS options, and checks that they can take effect.
func (s *builder) checkTLS() error {
	for _, p := range []tlsPort{
		{
			TLS: s.ClientTLS, kind: "client", dialFlags: []string{"join"},
			urls: slices.Concat(s.Clients, s.HTTPClients, s.REST), metrics: s.Metrics,
		},
		{
			TLS: s.PeerTLS, kind: "peer", prefix: "peer-", urls: s.Peers,
			dialFlags: []string{"join", "initial-cluster", "initial-advertise-peer-urls"},
		},
	} {
		if err := p.checkCertificate(); err != nil {
			return err
		}
		if s.forCommand { // a command opens no port
			continue
		}
		err := cmp.Or(s.checkPlaintext(p), p.checkTrustedCA(), s.checkUnusedCertificate(p))
		if err != nil {
			return err
		}
	}
	hasCA := s.ClientTLS.Options.TrustedCAFile != "" || s.PeerTLS.Options.TrustedCAFile != ""
	if s.SharedCRLFile != "" && !hasCA {
		return usage.Errorf("--shared-crl-file requires --trusted-ca-file or " +
			"--peer-trusted-ca-file: set one of them to the CA that signs the lists")
	}
	return nil
}

// checkCertificate validates the options, and checks that every TLS listen URL has a certificate.
func (p tlsPort) checkCertificate() error {
	urls := slices.Concat(p.urls, p.metrics)
	i := slices.IndexFunc(urls, netutil.Secure)
	checked := p.Options
	if i < 0 { // without a TLS listener, etcd checks only ciphers and versions
		checked = tlsconfig.Options{
			CipherSuites: checked.CipherSuites, MinVersion: checked.MinVersion,
			MaxVersion: checked.MaxVersion,
		}
	}
	if err := checked.Check(); err != nil {
		return usage.Errorf("--%scert-file and related flags: %w", p.prefix, err)
	}
	switch {
	case p.Options.HasCertificate() || p.Auto || i < 0:
		return nil
	case slices.Contains(p.metrics, urls[i]): // the message starts with etcd's text
		return usage.Errorf("client TLS key/cert (--cert-file, --key-file) must be provided "+
			"for metrics secure url %s; --auto-tls generates a certificate", urls[i])
	}
	return usage.Errorf("no certificate is configured for %s: set --%scert-file and "+
		"--%[2]skey-file, or generate one with --%[2]sauto-tls", urls[i], p.prefix)
}

// restriction returns a flag that restricts the callers of the port by their certificates, or "".
func (p tlsPort) restriction() string {
	switch o := p.Options; {
	case o.ClientCertAuth:
		return p.prefix + "client-cert-auth"
	case len(o.AllowedCNs) > 0:
		return p.kind + "-cert-allowed-cn"
	case len(o.AllowedHostnames) > 0:
		return p.kind + "-cert-allowed-hostname"
	case o.CRLFile != "":
		return p.kind + "-crl-file"
	}
	return ""
}

// checkTrustedCA rejects a restriction without a CA. The port would request no certificate, or
// accept any name that one of the system's CAs has signed.
func (p tlsPort) checkTrustedCA() error {
	flag := p.restriction()
	hasTLS := slices.ContainsFunc(slices.Concat(p.urls, p.metrics), netutil.Secure)
	if flag == "" || !hasTLS || p.Options.TrustedCAFile != "" {
		return nil
	}
	return usage.Errorf("--%s requires --%strusted-ca-file: set it to the CA that signs the %s "+
		"certificates; to trust the system's CAs, specify their bundle", flag, p.prefix, p.kind)
}

// checkPlaintext rejects a restriction on a port without TLS, which would admit every caller.
func (s *builder) checkPlaintext(p tlsPort) error {
	if slices.ContainsFunc(p.urls, netutil.Secure) {
		return nil
	}
	started := node.Started(vfs.Default, s.Server.DataDir)
	// A running cluster switches to TLS in two rolling restarts: first the files, then the URLs.
	if started && p.Options.HasCertificate() {
		return nil
	}
	flag := p.restriction()
	// A CA also verifies servers. For a member with data, the flags need not name those.
	if flag == "" && p.Options.TrustedCAFile != "" && !started && !s.dialsTLS(p) {
		flag = p.prefix + "trusted-ca-file"
	}
	if flag == "" {
		return nil
	}
	return usage.Errorf("--%s has no effect, because no %s URL uses TLS: use https in "+
		"--%s, with --%[4]scert-file and --%[4]skey-file, or remove the setting if a proxy "+
		"verifies the certificates", flag, p.kind, "listen-"+p.kind+"-urls", p.prefix)
}

// checkUnusedCertificate rejects a new member that has a certificate, but would serve plaintext. It
// only warns if the member may be switching to TLS, or presents the certificate elsewhere.
func (s *builder) checkUnusedCertificate(p tlsPort) error {
	flag := p.prefix + "auto-tls"
	if p.Options.CertFile != "" {
		flag = p.prefix + "cert-file"
	} else if !p.Auto {
		return nil
	}
	if slices.ContainsFunc(p.urls, netutil.Secure) {
		return nil
	}
	problem := fmt.Sprintf("%s traffic is not encrypted despite --%s, because no %[1]s URL uses "+
		"TLS: use https in --%[3]s", p.kind, flag, "listen-"+p.kind+"-urls")
	isUsed := s.dialsTLS(p) || slices.ContainsFunc(p.metrics, netutil.Secure)
	if isUsed || node.Started(vfs.Default, s.Server.DataDir) {
		s.flags.Warn(problem)
		return nil
	}
	return usage.Errorf("%s, or remove the setting", problem)
}

// dialsTLS reports whether a new member may verify a server with the CA of the port.
func (s *builder) dialsTLS(p tlsPort) bool {
	hasHTTPS := func(flag string) bool { return strings.Contains(s.flags.Text(flag), "https://") }
	return slices.ContainsFunc(p.dialFlags, hasHTTPS)
}
