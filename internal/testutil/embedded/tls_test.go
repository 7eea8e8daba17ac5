package embedded

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// fetchAs returns the body of a successful response, or "". It presents a certificate with the
// given common name, unless that is empty.
func fetchAs(t *testing.T, ca *certtest.Authority, name, url string) string {
	options := tlsconfig.Options{TrustedCAFile: ca.File}
	if name != "" {
		pair := ca.Issue("caller", name)
		options.CertFile, options.KeyFile = pair.Cert, pair.Key
	}
	config, err := options.Client()
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: config(), DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: transport}).Get(url)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err == nil && resp.StatusCode == http.StatusOK {
		return string(body)
	}
	return ""
}

// TestTLS joins a member through a client URL with mutual TLS, and then enables authentication.
func TestTLS(t *testing.T) {
	t.Parallel()
	ctx, ca := bounded(t), certtest.NewAuthority(t, t.TempDir(), "ca")
	must := checker(t)
	pair := ca.Issue("member", "member", "127.0.0.1")
	files := kvorum.TLS{CertFile: pair.Cert, KeyFile: pair.Key, TrustedCAFile: ca.File}
	var m *kvorum.Member
	var join []string
	var peerURL string
	for _, name := range []string{"a", "b"} {
		peers, clients := listen(t), listen(t)
		peerURL = "https://" + peers.Addr().String()
		cfg := kvorum.Config{
			Name: name, DataDir: t.TempDir(), Join: join, PeerTLS: files, ClientTLS: files,
			InitialCluster: map[string][]string{name: {peerURL}},
			PeerListeners:  []net.Listener{peers}, ClientListeners: []net.Listener{clients},
			AdvertiseClientURLs: []string{"https://" + clients.Addr().String()},
		}
		cfg.PeerTLS.AllowedCNs = []string{"member"}
		var err error
		m, err = kvorum.Open(cfg)
		must(m, err)
		defer m.Close()
		must(m.Client().Put(ctx, name, "value"))
		join = cfg.AdvertiseClientURLs
	}
	enableAuth(t, m)
	for url, admitted := range map[string]string{
		join[0] + "/kv/a": "root", peerURL + "/version": "member",
	} {
		for _, name := range []string{"", "root", "member"} {
			if got := fetchAs(t, ca, name, url); (got != "") != (name == admitted) {
				t.Errorf("%s as %q: got %q", url, name, got)
			}
		}
		if got := fetchAs(t, ca, "", strings.Replace(url, "https", "http", 1)); got != "" {
			t.Errorf("%s without TLS: got %q", url, got)
		}
	}
}

func TestTLSErrors(t *testing.T) {
	missing := kvorum.TLS{CertFile: "missing.crt", KeyFile: "missing.key"}
	for want, cfg := range map[string]kvorum.Config{
		"Config.ClientTLS: set CertFile": {ClientTLS: kvorum.TLS{TrustedCAFile: "ca.crt"}},
		"Config.ClientTLS: ":             {ClientTLS: missing},
		"Config.PeerTLS: ":               {PeerTLS: missing},
		"use https": {
			PeerTLS:        missing,
			InitialCluster: map[string][]string{"default": {"http://127.0.0.1:1"}},
		},
	} {
		cfg.DataDir = t.TempDir()
		cfg.PeerListeners = []net.Listener{listen(t)}
		cfg.ClientListeners = []net.Listener{listen(t)}
		if _, err := kvorum.Open(cfg); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
