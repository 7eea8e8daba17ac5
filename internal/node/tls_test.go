package node

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// tlsMember returns a configuration with one client URL and one peer URL, and its log.
func tlsMember(t *testing.T, clientURL, peerURL string) (*Config, *bytes.Buffer) {
	t.Helper()
	parse := func(text string) []*url.URL {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return []*url.URL{u}
	}
	cfg, log := &Config{Clients: parse(clientURL), Peers: parse(peerURL)}, new(bytes.Buffer)
	cfg.Server.Logger = slog.New(slog.NewTextHandler(log, nil))
	return cfg, log
}

func TestWarnsIfAnyoneCanActAsAPeer(t *testing.T) {
	dir := t.TempDir()
	ca, peerCA := certtest.NewAuthority(t, dir, "ca"), certtest.NewAuthority(t, dir, "peer-ca")
	own := ca.Issue("own", "member")
	type options = tlsconfig.Options
	for _, c := range []struct {
		url  string
		peer options
		want string
	}{
		{"https://h:2", options{TrustedCAFile: ca.File}, ""},
		{"https://h:2", options{}, "the peer port does not"},
		{"http://h:2", options{TrustedCAFile: peerCA.File}, "the peer port does not"},
		{"http://localhost:2", options{}, ""},
		{"https://h:2", options{TrustedCAFile: peerCA.File}, ""},
		{"https://h:2", options{TrustedCAFile: ca.File, AllowedCNs: []string{"member"}}, ""},
		{"https://h:2", options{TrustedCAFile: ca.File, AllowedHostnames: []string{"h"}}, ""},
	} {
		cfg, log := tlsMember(t, "https://h:1", c.url)
		cfg.ClientTLS.Options = options{
			CertFile: own.Cert, KeyFile: own.Key, TrustedCAFile: ca.File,
		}
		c.peer.CertFile, c.peer.KeyFile = own.Cert, own.Key
		cfg.PeerTLS.Options = c.peer
		_, peers, err := cfg.loadTLS(time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(log.String(), "act as a peer") != (c.want != "") ||
			!strings.Contains(log.String(), c.want) {
			t.Errorf("%+v: got %s", c, log)
		}
		// curl offers both protocols, and HTTP/2 on the peer port reaches only gRPC.
		if peers.server.NextProtos[0] != "http/1.1" {
			t.Errorf("the peer port prefers %v", peers.server.NextProtos)
		}
	}
}

func TestUnusedTLSFilesDoNotPreventTheStart(t *testing.T) {
	missing := tlsconfig.Options{CertFile: "missing.crt", KeyFile: "missing.key"}
	for urls, starts := range map[[2]string]bool{
		{"http://h:1", "http://h:2"}:  true,
		{"https://h:1", "http://h:2"}: false,
		{"http://h:1", "https://h:2"}: false,
	} {
		cfg, log := tlsMember(t, urls[0], urls[1])
		cfg.ClientTLS.Options, cfg.PeerTLS.Options = missing, missing
		if _, _, err := cfg.loadTLS(time.Now()); (err == nil) != starts {
			t.Errorf("%v: got %v", urls, err)
		} else if starts && (!strings.Contains(log.String(), "missing.crt") ||
			cfg.Server.PeerTLS().VerifyConnection(tls.ConnectionState{}) == nil) {
			t.Errorf("want a warning, and no connections to https peers: %s", log)
		}
	}
}

func TestDamagedRevocationListPreventsTheStart(t *testing.T) {
	ca := certtest.NewAuthority(t, t.TempDir(), "ca")
	own, crl := ca.Issue("own", "member"), ca.Revoke("crl", true)
	intact := must(os.ReadFile(crl))
	certtest.Replace(t, crl, slices.Concat(intact, intact[:len(intact)/2]))
	cfg, _ := tlsMember(t, "https://h:1", "http://h:2")
	cfg.ClientTLS.Options = tlsconfig.Options{
		CertFile: own.Cert, KeyFile: own.Key, TrustedCAFile: ca.File, CRLFile: crl,
	}
	_, _, err := cfg.loadTLS(time.Now())
	if err == nil || !strings.Contains(err.Error(), "--client-crl-file is damaged") {
		t.Errorf("got %v", err)
	}
}
