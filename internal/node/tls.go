package node

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// fixturesDir is the subdirectory of the data directory that holds generated certificates, as in
// etcd.
const fixturesDir = "fixtures"

// certificates is the loaded TLS configuration for either the client URLs or the peer URLs.
type certificates struct {
	TLS
	// kind is "client" or "peer". It is also the directory name for generated certificates.
	kind string
	// certFlag is the name of the certificate flag, for error messages.
	certFlag string
	// rejected is the log message for a failed TLS handshake.
	rejected string
	urls     []*url.URL
	// hosts are the names for which peers verify the certificate, if they are known.
	hosts []string
	// server is the TLS configuration of the listeners, or nil if there is no certificate.
	server *tls.Config
	// checkCRL is nil unless a revocation list is in use.
	checkCRL func() (damage, unusable error)
	// expiries is nil unless a listener uses TLS.
	expiries *tlsconfig.Expiries
	// advertised are the member's URLs for this kind of port.
	advertised []string
	// checkRenewal is nil unless a listener uses certificate files that can be renewed.
	checkRenewal func(now time.Time) error
}

// loadTLS loads the client and peer certificates, and generates self-signed ones where requested.
func (c *Config) loadTLS(now time.Time) (clients, peers *certificates, err error) {
	clients = &certificates{
		TLS: c.ClientTLS, kind: "client", certFlag: "cert-file",
		rejected: "rejected connection on client endpoint",
		urls: slices.Concat(c.Clients, c.HTTPClients, c.Metrics, c.REST,
			c.ClientTLS.urlsOf(c.ClientListeners)),
		advertised: c.Server.AdvertiseClientURLs,
	}
	peers = &certificates{
		TLS: c.PeerTLS, kind: "peer", certFlag: "peer-cert-file",
		rejected: "rejected connection on peer endpoint",
		urls:     slices.Concat(c.Peers, c.PeerTLS.urlsOf(c.PeerListeners)),
		hosts:    c.securePeerHosts(), advertised: c.Server.InitialCluster[c.Server.Name],
	}
	// HTTP/2 on the peer port is for gRPC only; curl and probes need HTTP/1.1 there.
	peers.Options.PreferHTTP1 = true
	if err := c.loadRevocations(clients, peers); err != nil {
		return nil, nil, err
	}
	for _, t := range []*certificates{clients, peers} {
		if err := t.load(c, now); err != nil {
			return nil, nil, err
		}
	}
	// The member must be able to dial https peers even if it has no certificate of its own, with
	// only the configured CA or the system CAs.
	if c.Server.PeerTLS, err = peers.Options.Client(); err != nil {
		if peers.used() || c.dialsTLS() {
			return nil, nil, peers.invalid(err)
		}
		c.Server.Logger.Warn(
			"peer TLS settings are invalid; connections to https peers will fail", "error", err)
		c.Server.PeerTLS = tlsconfig.FailingClient(peers.invalid(err))
	}
	c.revocations.LoadExchangeTLS(peers.port())
	warnOfOpenPeerPort(clients, peers, c.Server.Logger)
	return clients, peers, nil
}

// readTLS is like loadTLS, but logs nothing and generates no certificate.
func (c *Config) readTLS() (clients, peers *certificates, err error) {
	c.Server.Logger = slog.New(slog.DiscardHandler)
	for _, t := range []*TLS{&c.ClientTLS, &c.PeerTLS} {
		if t.Auto && !t.Options.HasCertificate() {
			t.Auto, t.Options.SelfSigned = false, true
		}
	}
	return c.loadTLS(time.Now())
}

// PeerClient returns a client with which a command queries the other members, using this member's
// peer TLS and dialer settings.
func (c Config) PeerClient() (bootstrap.PeerClient, error) {
	_, _, err := c.readTLS()
	return joiner{&c}.peerClient(), err
}

// urlsOf returns the URLs of the TCP listeners among those that were passed in open. Such listeners
// use TLS if there is a certificate.
func (t TLS) urlsOf(listeners []net.Listener) (urls []*url.URL) {
	scheme := "http"
	if t.Options.HasCertificate() {
		scheme = "https"
	}
	for _, l := range listeners {
		if tcp, ok := l.Addr().(*net.TCPAddr); ok {
			urls = append(urls, &url.URL{Scheme: scheme, Host: tcp.String()})
		}
	}
	return urls
}

func (t TLS) readsPipe() bool {
	o := t.Options
	return slices.ContainsFunc([]string{
		o.CertFile, o.KeyFile, o.TrustedCAFile, o.ClientCertFile, o.ClientKeyFile, o.CRLFile,
	}, tlsconfig.IsPipe)
}

// secure makes a listener that was passed in open require TLS, if there is a certificate.
func (t *certificates) secure(l net.Listener) net.Listener {
	if t.server == nil {
		return l
	}
	l = t.Options.Shared.Listener(l)
	return &onlyTLS{l, t.server, tlsconfig.LogRejected(t.Options.Logger, t.rejected)}
}

// used reports whether a listener uses TLS.
func (t *certificates) used() bool { return slices.ContainsFunc(t.urls, netutil.Secure) }

func (t *certificates) invalid(err error) error {
	return usage.Errorf("--%s and related flags: %w", t.certFlag, err)
}

// verify loads the files as a restart would. The listeners keep the last valid content, so they
// hide a failed rotation.
func (t *certificates) verify(now time.Time) error {
	o := t.Options
	if t.checkRenewal == nil {
		return nil
	}
	if t.checkCRL != nil {
		if _, err := t.checkCRL(); err != nil {
			return fmt.Errorf("new %s connections are rejected until --%[1]s-crl-file is valid: %w",
				t.kind, err)
		}
	}
	o.CRLFile, o.Logger = "", slog.New(slog.DiscardHandler)
	_, err := o.Server()
	if err == nil && t.kind == "peer" {
		// Expiry has its own findings.
		if err := o.CheckServing(now, t.hosts...); errors.As(err, new(x509.HostnameError)) {
			return err
		}
		_, err = o.Client()
	}
	return cmp.Or(err, t.checkRenewal(now))
}

// secureHosts returns the hosts of the URLs that use TLS.
func secureHosts(urls []string) (hosts []string) {
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil && netutil.Secure(u) && u.Hostname() != "" {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

// maxDueCertificates limits the findings about the certificates of one kind of port.
const maxDueCertificates = 4

// observe reports unusable files, and certificates that are due for renewal.
func (t *certificates) observe(now time.Time) (all []health.Observation) {
	for _, c := range t.expiries.List(now) {
		if !c.IsDue(now) || len(all) == maxDueCertificates {
			continue
		}
		o := health.Observation{
			Code:   health.CertificateExpiring,
			Detail: c.Name + ", valid until " + c.NotAfter.UTC().Format(time.RFC3339),
		}
		if t.Options.SelfSigned && c.Kind == tlsconfig.KindLeaf { // members do not verify it
			o.Detail += " (a restart after that time renews it)"
		} else if now.After(c.NotAfter) {
			o.Code = health.CertificateExpired
		}
		all = append(all, o)
	}
	if err := t.verify(now); err != nil {
		all = append(all, health.Observation{Code: health.TLSInvalid, Detail: err.Error()})
	}
	for _, err := range t.damage() {
		all = append(all, health.Observation{Code: health.TLSIncomplete, Detail: err.Error()})
	}
	return all
}

// damage describes the parts of the files that are ignored. etcd starts with such files too.
func (t *certificates) damage() []error {
	if t.server == nil || !t.used() {
		return nil
	}
	var all []error
	o := t.Options
	for _, path := range []string{o.TrustedCAFile, o.CertFile, o.ClientCertFile} {
		all = append(all, tlsconfig.CheckPEM(path))
	}
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

// dialsTLS reports whether the configuration names a peer URL with TLS.
func (c *Config) dialsTLS() bool {
	for _, urls := range c.Server.InitialCluster {
		for _, text := range urls {
			if u, err := url.Parse(text); err == nil && netutil.Secure(u) {
				return true
			}
		}
	}
	return false
}

// warnOfOpenPeerPort warns if the peer port admits callers that are not members. A peer can
// read and change all data, regardless of users and roles.
func warnOfOpenPeerPort(clients, peers *certificates, log *slog.Logger) {
	if !clients.used() || !clients.Options.RequiresCertificates() {
		return
	}
	for _, u := range peers.urls {
		if admitsAnyone(u, peers.Options) {
			log.Warn("the client port requires certificates but the peer port does not, so "+
				"anyone who can reach it can act as a peer; use https peer URLs with "+
				"--peer-cert-file, --peer-key-file and --peer-trusted-ca-file", "url", u.String())
		}
	}
}

// admitsAnyone reports whether other machines can use a listen URL without a certificate.
func admitsAnyone(u *url.URL, o tlsconfig.Options) bool {
	return !netutil.IsLocal(u) && !(netutil.Secure(u) && o.RequiresCertificates())
}

func (t *certificates) load(c *Config, now time.Time) error {
	log := c.Server.Logger
	t.Options.Logger = log
	if t.Auto && t.Options.HasCertificate() {
		log.Warn("ignoring auto TLS since certs given", "kind", t.kind)
	}
	if t.Auto && !t.Options.HasCertificate() {
		if err := t.generate(c, now); err != nil {
			return err
		}
	}
	if !t.Options.HasCertificate() {
		return nil
	}
	if t.used() {
		t.expiries = tlsconfig.NewExpiries(t.Options)
	}
	if t.kind == "client" { // each peer reports its own certificates
		t.Options.Expiries = t.expiries
	}
	server, err := t.Options.Server()
	if err != nil && len(t.urls) > 0 && !t.used() { // etcd does not read the files in this case
		log.Warn("ignoring invalid "+t.kind+" TLS settings because no listen URL uses TLS",
			"error", err)
		return nil
	}
	if err != nil {
		return t.invalid(err)
	}
	t.server = server
	if t.used() && !t.Options.SelfSigned && !t.readsPipe() {
		use := tlsconfig.Use{Hosts: secureHosts(t.advertised), IsPeer: t.kind == "peer"}
		if use.IsPeer && !c.ClientTLS.readsPipe() { // see peerGate
			use.RequiresHost = t.Options.TrustsClientsOf(c.ClientTLS.Options)
		}
		t.checkRenewal = t.Options.RenewalCheck(use, now)
	}
	if crl := t.Options.CRLFile; crl != "" && !tlsconfig.IsPipe(crl) &&
		(t.Options.RequiresCertificates() || t.kind == "peer") { // members also verify servers
		t.checkCRL = tlsconfig.RevocationCheck(crl)
		if damage, _ := t.checkCRL(); damage != nil && t.used() { // Server has read the file
			return usage.Errorf("--%s-crl-file is damaged, so revoked certificates could be "+
				"admitted: %w: install an intact file", t.kind, damage)
		}
	}
	for _, err := range t.damage() {
		log.Warn("ignoring a damaged part of a "+t.kind+" TLS file", "error", err)
	}
	log.Info("starting with "+t.kind+" TLS", "cert", t.Options.CertFile,
		"trusted-ca", t.Options.TrustedCAFile,
		"client-cert-auth", server.ClientAuth == tls.RequireAndVerifyClientCert,
		"crl-file", t.Options.CRLFile, "cipher-suites", t.Options.CipherSuites)
	for _, u := range t.urls {
		if !netutil.Secure(u) {
			log.Warn("scheme is http or unix while key and cert files are present; ignoring "+
				"key and cert files", "url", u.String())
		}
		if !netutil.Secure(u) && t.Options.RequiresCertificates() {
			log.Warn("scheme is http or unix while --client-cert-auth is enabled; ignoring "+
				"client cert auth for this URL", "url", u.String())
		}
	}
	return nil
}

// generate creates a self-signed certificate for the hosts of the TLS listen URLs.
func (t *certificates) generate(c *Config, now time.Time) error {
	var hosts []string
	for _, u := range t.urls {
		if netutil.Secure(u) && !netutil.IsSocket(u) {
			hosts = append(hosts, u.Host)
		}
	}
	generated, err := tlsconfig.SelfSigned(filepath.Join(c.Server.DataDir, fixturesDir, t.kind),
		hosts,
		t.ValidYears, now, c.Server.Logger)
	if err != nil {
		return &usage.Error{Err: err}
	}
	// Keep the other options, so that the TLS flags also apply to this certificate.
	t.Options.CertFile, t.Options.KeyFile, t.Options.SelfSigned = generated.CertFile,
		generated.KeyFile, true
	return nil
}
