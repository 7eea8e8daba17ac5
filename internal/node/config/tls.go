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
	years := f.Int("self-signed-cert-validity")
	if years > maxValidYears { // probably meant as days, but etcd starts
		f.Warn("--self-signed-cert-validity is in years; using the maximum", "value", years,
			"maximum", maxValidYears)
		years = maxValidYears
	}
	for _, t := range []*node.TLS{&s.ClientTLS, &s.PeerTLS} {
		t.Options.CipherSuites = f.List("cipher-suites")
		t.Options.MinVersion = f.Text("tls-min-version")
		t.Options.MaxVersion = f.Text("tls-max-version")
		t.ValidYears = years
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
		if err := cmp.Or(s.checkPlaintext(p), p.checkTrustedCA()); err != nil {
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

// checkPlaintext rejects a port without TLS if the operator has restricted its callers, because it
// would admit all of them. A certificate alone requests nothing: the scheme of a URL turns TLS on,
// and installers pass their files whatever the scheme is.
func (s *builder) checkPlaintext(p tlsPort) error {
	if slices.ContainsFunc(p.urls, netutil.Secure) {
		return nil
	}
	started := node.Started(vfs.Default, s.Server.DataDir)
	unused := p.unusedSetting()
	if unused != "" && !started {
		// The files are not a leftover if an ignored setting was meant to put them to use.
		if err := s.checkUnapplied(p.isRequestedBy); err != nil {
			return err
		}
	}

	flag := p.restriction()
	// A running cluster switches to TLS in two rolling restarts: first the files, then the URLs.
	isSwitching := started && p.Options.HasCertificate()
	if flag == "" && s.reliesOnCA(p) {
		flag = p.prefix + "trusted-ca-file"
		// The CA also verifies servers. For a member with data, the flags need not name those.
		isSwitching = started
	}
	// A change of only the listen URLs would cut a running member off from its peers and clients.
	remedy := fmt.Sprintf("use https in both --%s and the advertised URLs (in a running cluster, "+
		"first read docs/operations/tls.md)", p.listenFlag())
	problem := func(flag string) string {
		return fmt.Sprintf("--%s has no effect, because no %s URL uses TLS: %s",
			flag, p.kind, remedy)
	}
	switch {
	case flag != "" && isSwitching:
		// The operator must learn of this before the member loses its volume.
		s.flags.Warn(problem(flag) + "; a member without data does not start with this setting")
	case flag != "":
		return usage.Errorf("%s, with --%scert-file and --%[2]skey-file, or remove the setting if "+
			"a proxy verifies the certificates", problem(flag), p.prefix)
	case unused != "":
		s.flags.Warn(fmt.Sprintf("%s traffic is not encrypted despite --%s, because no %[1]s URL "+
			"uses TLS: %[3]s", p.kind, unused, remedy))
	}
	return nil
}

func (p tlsPort) listenFlag() string { return "listen-" + p.kind + "-urls" }

// unusedSetting returns a flag that supplies the certificate or the CA of a plaintext port, or "".
func (p tlsPort) unusedSetting() string {
	switch {
	case p.Options.CertFile != "":
		return p.prefix + "cert-file"
	case p.Auto:
		return p.prefix + "auto-tls"
	case p.Options.TrustedCAFile != "":
		return p.prefix + "trusted-ca-file"
	}
	return ""
}

// isRequestedBy reports whether an ignored setting requests TLS on the port.
func (p tlsPort) isRequestedBy(u unappliedSetting) bool {
	switch u.flag {
	case Lookup(p.listenFlag()):
		return hasSecureURL(u.text)
	case Lookup(p.prefix + "client-cert-auth"):
		return !isOff(u.text)
	}
	return false
}

// reliesOnCA reports whether the CA of a plaintext port stands for --client-cert-auth, which it
// implies on a port with TLS. Many deployments require certificates in that way.
func (s *builder) reliesOnCA(p tlsPort) bool {
	isRemote := func(u *url.URL) bool { return !netutil.IsLocal(u) }
	all := slices.Concat(s.Clients, s.HTTPClients, s.REST, s.Peers)
	switch {
	case p.Options.TrustedCAFile == "", s.flags.declinesCertificates(p.prefix):
		return false
	case s.dialsTLS(p):
		// The CA verifies the members that this one joins.
		return false
	case slices.ContainsFunc(all, netutil.Secure):
		// The operator has chosen https for the other port only. NixOS copies its files to both.
		return false
	}
	return slices.ContainsFunc(p.urls, isRemote)
}

// declinesCertificates reports whether --client-cert-auth, or its peer form with that prefix, is
// explicitly false.
func (c *Config) declinesCertificates(prefix string) bool {
	flag := prefix + "client-cert-auth"
	return c.Given(flag) && !c.Bool(flag)
}

// hasSecureURL reports whether a list of URLs, which may be invalid, has one with TLS.
func hasSecureURL(text string) bool {
	return strings.Contains(text, "https://") || strings.Contains(text, "unixs:")
}

// dialsTLS reports whether a new member may verify a server with the CA of the port.
func (s *builder) dialsTLS(p tlsPort) bool {
	hasHTTPS := func(flag string) bool { return strings.Contains(s.flags.Text(flag), "https://") }
	return slices.ContainsFunc(p.dialFlags, hasHTTPS)
}
