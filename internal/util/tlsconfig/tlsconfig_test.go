package tlsconfig

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

// handshake connects a client and a server with these options, sends one byte, and returns both
// sides' errors. host is the server name that the client dials.
func handshake(t *testing.T, server, client Options, host string) (serverErr, clientErr error) {
	t.Helper()
	serverConfig, err := server.Server()
	if err != nil {
		t.Fatalf("server: %v", err)
	}
	clientConfig, err := client.Client()
	if err != nil {
		t.Fatalf("client: %v", err)
	}
	return handshakeConfigs(t, serverConfig, clientConfig(), host)
}

func handshakeConfigs(
	t *testing.T, server, client *tls.Config, host string,
) (serverErr, clientErr error) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var wait sync.WaitGroup
	wait.Go(func() {
		raw, err := listener.Accept()
		if err != nil {
			serverErr = err
			return
		}
		defer raw.Close()
		conn := tls.Server(raw, server)
		if serverErr = conn.HandshakeContext(t.Context()); serverErr == nil {
			_, serverErr = conn.Write([]byte("x"))
		}
	})
	raw, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	client = client.Clone()
	if client.ServerName == "" {
		client.ServerName = host
	}
	conn := tls.Client(raw, client)
	if clientErr = conn.HandshakeContext(t.Context()); clientErr == nil {
		// In TLS 1.3, a client learns only here that its certificate was rejected.
		_, clientErr = conn.Read(make([]byte, 1))
	}
	raw.Close()
	wait.Wait()
	return serverErr, clientErr
}

// wantHandshake checks that the handshake succeeds, or fails with the expected errors.
func wantHandshake(t *testing.T, server, client Options, host, wantServer, wantClient string) {
	t.Helper()
	serverErr, clientErr := handshake(t, server, client, host)
	if wantServer == "" && wantClient == "" {
		if serverErr != nil || clientErr != nil {
			t.Errorf("server %v, client %v", serverErr, clientErr)
		}
		return
	}
	if wantServer != "" && (serverErr == nil || !strings.Contains(serverErr.Error(), wantServer)) {
		t.Errorf("server: %v, want %q", serverErr, wantServer)
	}
	if wantClient != "" && (clientErr == nil || !strings.Contains(clientErr.Error(), wantClient)) {
		t.Errorf("client: %v, want %q", clientErr, wantClient)
	}
	if strings.Contains(fmt.Sprint(clientErr), "certificate") != IsCertificateError(clientErr) {
		t.Errorf("client: %v is misclassified", clientErr)
	}
}

type fixture struct {
	ca, other               *certtest.Authority
	server, client, foreign certtest.Pair
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	dir := t.TempDir()
	f := &fixture{
		ca: certtest.NewAuthority(t, dir, "ca"), other: certtest.NewAuthority(t, dir, "other"),
	}
	f.server = f.ca.Issue("server", "server", "127.0.0.1", "db.example")
	f.client = f.ca.Issue("client", "alice")
	f.foreign = f.other.Issue("foreign", "mallory", "127.0.0.1")
	return f
}

func (f *fixture) plain() Options { return Options{CertFile: f.server.Cert, KeyFile: f.server.Key} }

func (f *fixture) mutual() Options {
	o := f.plain()
	o.TrustedCAFile, o.ClientCertAuth = f.ca.File, true
	return o
}

func (f *fixture) trusting(p ...certtest.Pair) Options {
	o := Options{TrustedCAFile: f.ca.File}
	if len(p) > 0 {
		o.CertFile, o.KeyFile = p[0].Cert, p[0].Key
	}
	return o
}

func TestServerAndClient(t *testing.T) {
	f := newFixture(t)
	wantHandshake(t, f.plain(), f.trusting(), "127.0.0.1", "", "")
	wantHandshake(t, f.plain(), f.trusting(), "db.example", "", "")
	wantHandshake(t, f.plain(), f.trusting(), "other.example", "", "not other.example")
	wantHandshake(t, f.plain(), Options{TrustedCAFile: f.other.File}, "127.0.0.1", "",
		"unknown authority")
	wantHandshake(t, f.plain(), Options{InsecureSkipVerify: true}, "127.0.0.1", "", "")
	wantHandshake(t, f.plain(), Options{AddedCAFile: f.ca.File}, "127.0.0.1", "", "")
	wantHandshake(t, f.plain(), Options{AddedCAFile: f.other.File}, "127.0.0.1", "",
		"unknown authority")
	named := f.trusting()
	named.ServerName = "db.example"
	wantHandshake(t, f.plain(), named, "127.0.0.1", "", "")
}

func TestClientCertificates(t *testing.T) {
	f := newFixture(t)
	onlyCA := f.plain()
	onlyCA.TrustedCAFile = f.ca.File // implies client certificate authentication
	for _, server := range []Options{f.mutual(), onlyCA} {
		wantHandshake(t, server, f.trusting(f.client), "127.0.0.1", "", "")
		wantHandshake(t, server, f.trusting(), "127.0.0.1", "didn't provide a certificate",
			"certificate required")
		wantHandshake(t, server, f.trusting(f.foreign), "127.0.0.1", "unknown authority", "")
	}
	// A resumed session would not be verified against a CA that has changed since.
	if cfg, err := f.mutual().Server(); err != nil || !cfg.SessionTicketsDisabled {
		t.Errorf("sessions can be resumed: %v", err)
	}
	explicit := f.trusting(f.foreign)
	explicit.ClientCertFile, explicit.ClientKeyFile = f.client.Cert, f.client.Key
	wantHandshake(t, f.mutual(), explicit, "127.0.0.1", "", "")
}

func TestAllowedNames(t *testing.T) {
	f := newFixture(t)
	named := f.ca.Issue("named", "bob", "member.example")
	for _, c := range []struct {
		cns, hostnames []string
		client         certtest.Pair
		want           string
	}{
		{[]string{"carol", "alice"}, nil, f.client, ""},
		{[]string{"carol"}, nil, f.client, `"alice" is not allowed`},
		{nil, []string{"other.example", "member.example"}, named, ""},
		{nil, []string{"member.example"}, f.client, "client certificate authentication failed"},
	} {
		server := f.mutual()
		server.AllowedCNs, server.AllowedHostnames = c.cns, c.hostnames
		wantHandshake(t, server, f.trusting(c.client), "127.0.0.1", c.want, "")
	}
	// A client also checks the server's name against the allow list.
	client := f.trusting(f.client)
	client.AllowedCNs = []string{"somebody"}
	wantHandshake(t, f.mutual(), client, "127.0.0.1", "", `"server" is not allowed`)
}

type fakeDNS map[string][]string

func (d fakeDNS) LookupAddr(_ context.Context, address string) ([]string, error) {
	return d[address], nil
}

func (d fakeDNS) LookupHost(_ context.Context, host string) ([]string, error) {
	if d[host] == nil {
		return nil, errors.New("no such host")
	}
	return d[host], nil
}

func TestCallersAddress(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		hosts []string
		dns   fakeDNS
		want  string
	}{
		{nil, nil, ""},
		{[]string{"127.0.0.1"}, nil, ""},
		{[]string{"10.0.0.1"}, nil, "not 127.0.0.1"},
		{[]string{"a.example"}, nil, `"127.0.0.1" does not match any of DNSNames`},
		{[]string{"a.example"}, fakeDNS{"127.0.0.1": {"a.example."}}, ""},
		{[]string{"*.example"}, fakeDNS{"127.0.0.1": {"a.example."}}, ""},
		{[]string{"a.example"}, fakeDNS{"a.example": {"10.0.0.1", "127.0.0.1"}}, ""},
		{[]string{"*.example"}, fakeDNS{"*.example": {"127.0.0.1"}}, "does not match"},
		{[]string{"10.0.0.1", "a.example"}, fakeDNS{"a.example": {"127.0.0.1"}}, ""},
	} {
		server := f.mutual()
		server.CheckAddress, server.Resolver = true, c.dns
		if c.dns == nil {
			server.Resolver = fakeDNS{}
		}
		client := f.trusting(f.ca.Issue("caller", "caller", c.hosts...))
		wantHandshake(t, server, client, "127.0.0.1", c.want, "")
		server.CheckAddress = false
		wantHandshake(t, server, client, "127.0.0.1", "", "")
	}
}

// TestRevocationHoldsInEveryConfiguration checks that both servers and clients enforce the
// revocation list.
func TestRevocationHoldsInEveryConfiguration(t *testing.T) {
	f := newFixture(t)
	for _, asPEM := range []bool{false, true} {
		server := f.mutual()
		server.CRLFile = f.ca.Revoke("list", asPEM, f.foreign.Serial, f.client.Serial)
		wantHandshake(t, server, f.trusting(f.client), "127.0.0.1", "is revoked", "")
		wantHandshake(t, server, f.trusting(f.ca.Issue("another", "bob")), "127.0.0.1", "", "")
		client := f.trusting(f.ca.Issue("another", "bob"))
		client.CRLFile = f.ca.Revoke("clients", asPEM, f.server.Serial)
		wantHandshake(t, f.mutual(), client, "127.0.0.1", "", "is revoked")
	}
}

// TestRevocationListIsReloaded checks that the list applies to resumable sessions, and that all
// clients are rejected while it is unreadable.
func TestRevocationListIsReloaded(t *testing.T) {
	f := newFixture(t)
	server := f.mutual()
	server.CRLFile = f.ca.Revoke("list", true)
	serverConfig, err := server.Server()
	if err != nil {
		t.Fatal(err)
	}
	source, err := f.trusting(f.client).Client()
	if err != nil {
		t.Fatal(err)
	}
	client := source()
	client.ClientSessionCache = tls.NewLRUClientSessionCache(4)
	step := func(want string) {
		t.Helper()
		got, _ := handshakeConfigs(t, serverConfig, client, "127.0.0.1")
		if want == "" && got != nil || want != "" &&
			(got == nil || !strings.Contains(got.Error(), want)) {
			t.Errorf("got %v, want %q", got, want)
		}
	}
	step("")
	f.ca.Revoke("list", true, f.client.Serial)
	step("is revoked")
	certtest.Replace(t, server.CRLFile, []byte("-----BEGIN X"))
	step("invalid certificate revocation list")
	step("invalid certificate revocation list")
	f.ca.Revoke("list", true)
	step("")
}

// TestRotation checks that replaced files apply from the next connection, and that invalid files
// leave the last valid ones in use.
func TestRotation(t *testing.T) {
	f := newFixture(t)
	var log bytes.Buffer
	server := f.mutual()
	server.Logger = slog.New(slog.NewTextHandler(&log, nil))
	serverConfig, err := server.Server()
	if err != nil {
		t.Fatal(err)
	}
	source, err := f.trusting(f.client).Client()
	if err != nil {
		t.Fatal(err)
	}
	seen := func() string {
		t.Helper()
		client := source()
		var name string
		check := client.VerifyConnection
		client.VerifyConnection = func(s tls.ConnectionState) error {
			name = s.PeerCertificates[0].Subject.CommonName
			return check(s)
		}
		if serverErr, clientErr := handshakeConfigs(t, serverConfig, client,
			"127.0.0.1"); serverErr != nil || clientErr != nil {
			t.Fatalf("server %v, client %v", serverErr, clientErr)
		}
		return name
	}
	if got := seen(); got != "server" {
		t.Fatalf("got %q", got)
	}
	f.ca.Issue("server", "renewed", "127.0.0.1")
	if got := seen(); got != "renewed" {
		t.Errorf("got %q after the rotation", got)
	}
	certtest.Replace(t, f.server.Cert, []byte("half"))
	if got := seen(); got != "renewed" || !strings.Contains(log.String(),
		"failed to reload TLS files") {
		t.Errorf("got %q with a broken file; log %s", got, log.String())
	}
	lines := strings.Count(log.String(), "\n")
	if seen(); strings.Count(log.String(), "\n") != lines {
		t.Errorf("the same broken file was logged again: %s", log.String())
	}
	// Both sides pick up a new CA.
	dir := filepath.Dir(f.ca.File)
	next := certtest.NewAuthority(t, dir, "ca")
	next.Issue("server", "of the next authority", "127.0.0.1")
	next.Issue("client", "alice")
	if got := seen(); got != "of the next authority" {
		t.Errorf("got %q", got)
	}
}

func TestVersionsAndSuites(t *testing.T) {
	f := newFixture(t)
	old := f.plain()
	old.MaxVersion = "TLS1.2"
	old.CipherSuites = []string{"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"}
	cfg, err := old.Server()
	if err != nil || cfg.MinVersion != tls.VersionTLS12 || cfg.MaxVersion != tls.VersionTLS12 ||
		len(cfg.CipherSuites) != 1 {
		t.Fatalf("%+v, %v", cfg, err)
	}
	wantHandshake(t, old, f.trusting(), "127.0.0.1", "", "")
	other := f.trusting()
	other.MaxVersion, other.CipherSuites = "TLS1.2", []string{
		"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
	}
	wantHandshake(t, old, other, "127.0.0.1", "no cipher suite", "")
	newest := f.trusting()
	newest.MinVersion = "TLS1.3"
	wantHandshake(t, old, newest, "127.0.0.1", "unsupported versions", "")
}

func TestOptionsAreChecked(t *testing.T) {
	f := newFixture(t)
	for want, o := range map[string]Options{
		"no certificate is configured":                 {},
		"the certificate and key must be set together": {CertFile: f.server.Cert},
		"the client certificate and key must be set together": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, ClientKeyFile: "x",
		},
		"unexpected TLS version": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, MinVersion: "TLS1.1",
		},
		`"SSL" (must be`: {
			CertFile: f.server.Cert, KeyFile: f.server.Key, MaxVersion: "SSL",
		},
		"is greater than max": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, MinVersion: "TLS1.3",
			MaxVersion: "TLS1.2",
		},
		"only TLS1.3 is enabled": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, MinVersion: "TLS1.3",
			CipherSuites: []string{"x"},
		},
		"unexpected TLS cipher suite": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, CipherSuites: []string{"x"},
		},
		"are mutually exclusive": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, AllowedCNs: []string{"a"},
			AllowedHostnames: []string{"b"},
		},
		"client certificates are not required": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, AllowedCNs: []string{"a"},
		},
		"no such file":               {CertFile: "gone", KeyFile: f.server.Key},
		"private key does not match": {CertFile: f.server.Cert, KeyFile: f.client.Key},
		"gone-ca: no such file": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, TrustedCAFile: "gone-ca",
		},
		"contains no PEM certificate": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, TrustedCAFile: f.server.Key,
		},
		"revocation list: stat gone-list": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, TrustedCAFile: f.ca.File,
			CRLFile: "gone-list",
		},
		"contains no certificate revocation list": {
			CertFile: f.server.Cert, KeyFile: f.server.Key, TrustedCAFile: f.ca.File,
			CRLFile: f.ca.File,
		},
	} {
		if _, err := o.Server(); err == nil || !strings.Contains(err.Error(), want) ||
			!errors.Is(err, ErrOptions) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	if _, err := (Options{CertFile: "gone", KeyFile: "gone"}).Client(); err == nil {
		t.Error("a missing client certificate was accepted")
	}
}

func TestSelfSigned(t *testing.T) {
	dir, now := filepath.Join(t.TempDir(), "fixtures"), time.Now()
	log := slog.New(slog.DiscardHandler)
	o, err := SelfSigned(dir, []string{"127.0.0.1:2379", "localhost"}, 2, now, log)
	if err != nil {
		t.Fatal(err)
	}
	first, err := pair(o.CertFile, o.KeyFile, log).get()
	if err != nil {
		t.Fatal(err)
	}
	if leaf := first.Leaf; leaf.VerifyHostname("127.0.0.1") != nil ||
		leaf.VerifyHostname("localhost") != nil || leaf.NotAfter.Before(now.AddDate(2, 0, -1)) {
		t.Errorf("%v until %v", leaf.IPAddresses, leaf.NotAfter)
	}
	if info, err := os.Stat(o.KeyFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key: %v, %v", info, err)
	}
	wantHandshake(t, o, o, "other.example", "", "")
	wantHandshake(t, o, Options{TrustedCAFile: o.CertFile}, "127.0.0.1", "", "")
	again, err := SelfSigned(dir, nil, 1, now.AddDate(1, 0, 0), log)
	if err != nil {
		t.Fatal(err)
	}
	if same, err := pair(again.CertFile, again.KeyFile, log).get(); err != nil ||
		!same.Leaf.Equal(first.Leaf) {
		t.Errorf("another certificate, %v", err)
	}
	if _, err := SelfSigned(dir, nil, 1, now.AddDate(2, 0, 1), log); err != nil {
		t.Fatal(err)
	}
	if next, err := pair(o.CertFile, o.KeyFile, log).get(); err != nil ||
		next.Leaf.Equal(first.Leaf) {
		t.Errorf("an expired certificate was not regenerated, %v", err)
	}
	for _, years := range []int{0, -1, maxValidYears + 1} {
		if _, err := SelfSigned(t.TempDir(), nil, years, now, log); err == nil {
			t.Errorf("%d years were accepted", years)
		}
	}
	// A regeneration that is interrupted after writing the key must not leave a mismatched
	// certificate.
	blocked, later := o.CertFile+".new", now.AddDate(9, 0, 0)
	if err := os.Mkdir(blocked, 0o700); err != nil {
		t.Fatal(err)
	}
	_, cut := SelfSigned(dir, nil, 1, later, log)
	err = os.Remove(blocked)
	if _, again := SelfSigned(dir, nil, 1, later, log); cut == nil || err != nil || again != nil {
		t.Errorf("interrupted: %v; then: %v, %v", cut, err, again)
	}
	certtest.Replace(t, o.CertFile, []byte("x"))
	if _, err := SelfSigned(dir, nil, 1, now, log); err == nil ||
		!strings.Contains(err.Error(), "remove") {
		t.Errorf("a broken certificate: %v", err)
	}
}

// FuzzCAs parses arbitrary bytes as a CA file.
func FuzzCAs(f *testing.F) {
	f.Add([]byte("-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"))
	f.Add(readSeed(f, certtest.NewAuthority(f, f.TempDir(), "ca").Issue("a", "a").Cert))
	f.Fuzz(func(t *testing.T, data []byte) {
		if pool, err := parseCAs(data, x509.NewCertPool()); err == nil && pool == nil {
			t.Error("neither a pool nor an error")
		}
	})
}

func readSeed(f *testing.F, path string) []byte {
	data, err := os.ReadFile(path)
	if err != nil {
		f.Fatal(err)
	}
	return data
}

func FuzzRevocations(f *testing.F) {
	f.Add([]byte("-----BEGIN X509 CRL-----\nMIIB\n-----END X509 CRL-----\n"))
	f.Add([]byte{0x30, 0x80})
	ca := certtest.NewAuthority(f, f.TempDir(), "ca")
	for _, asPEM := range []bool{false, true} {
		f.Add(readSeed(f, ca.Revoke("crl", asPEM, ca.Issue("a", "a").Serial)))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if list, err := parseListFile(data); err == nil && list == nil {
			t.Error("neither a list nor an error")
		}
	})
}

// FuzzCertificate parses arbitrary bytes as a certificate and key.
func FuzzCertificate(f *testing.F) {
	f.Add([]byte("-----BEGIN CERTIFICATE-----\n"), []byte("-----BEGIN EC PRIVATE KEY-----\n"))
	valid := certtest.NewAuthority(f, f.TempDir(), "ca").Issue("a", "a")
	f.Add(readSeed(f, valid.Cert), readSeed(f, valid.Key))
	f.Fuzz(func(t *testing.T, certificate, key []byte) {
		_, err := pair("", "", slog.New(slog.DiscardHandler)).parse([][]byte{certificate, key})
		if err == nil && len(certificate) == 0 {
			t.Error("an empty certificate was accepted")
		}
	})
}

func TestFilesAreBounded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "large")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(maxFileBytes+1), f.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := readFile(path); err == nil || !strings.Contains(err.Error(), "is larger than") {
		t.Errorf("got %v", err)
	}
}
