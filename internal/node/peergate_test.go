package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"

	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// secureCluster has members whose two ports trust one CA. They all run on 127.0.0.1.
type secureCluster struct {
	t              *testing.T
	ca             *certtest.Authority
	nodes          []*Node
	pairs          []certtest.Pair
	clients, peers []string // addresses
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// startSecureCluster returns once all members are ready. tune may change each configuration.
func startSecureCluster(t *testing.T, size int, tune func(*secureCluster, *Config)) *secureCluster {
	s := &secureCluster{t: t, ca: certtest.NewAuthority(t, t.TempDir(), "ca")}
	configs, initial := make([]Config, size), make(map[string][]string)
	for i := range configs {
		c, name := &configs[i], fmt.Sprint("m", i)
		client := must(net.Listen("tcp", "127.0.0.1:0"))
		peer := must(net.Listen("tcp", "127.0.0.1:0"))
		own := s.ca.Issue(name, name, "127.0.0.1")
		s.pairs = append(s.pairs, own)
		s.clients = append(s.clients, client.Addr().String())
		s.peers = append(s.peers, peer.Addr().String())
		initial[name] = []string{"https://" + s.peers[i]}
		c.ClientListeners, c.PeerListeners = []net.Listener{client}, []net.Listener{peer}
		c.ClientTLS.Options, c.PeerTLS.Options = s.options(own), s.options(own)
		c.Server.Name, c.Server.DataDir, c.Server.InitialCluster = name, t.TempDir(), initial
		c.Server.Tuning.BcryptCost, c.Entry.AskMax = 4, time.Millisecond
		tune(s, c)
	}
	s.nodes = make([]*Node, size)
	var opening sync.WaitGroup // a member with a revocation list waits for its peers
	for i, c := range configs {
		opening.Go(func() { s.nodes[i] = must(Open(t.Context(), c)) })
	}
	opening.Wait()
	for _, n := range s.nodes {
		t.Cleanup(func() { _ = n.Close() })
		<-n.Ready()
	}
	return s
}

func (s *secureCluster) options(p certtest.Pair) tlsconfig.Options {
	return tlsconfig.Options{CertFile: p.Cert, KeyFile: p.Key, TrustedCAFile: s.ca.File}
}

// connect opens an HTTP/2 connection after sending mark. It returns nil if the server closes it.
func (s *secureCluster) connect(p certtest.Pair, address, mark string) net.Conn {
	raw := must(net.Dial("tcp", address))
	s.t.Cleanup(func() { _ = raw.Close() })
	must(io.WriteString(raw, mark))
	cfg := must(s.options(p).Client())()
	cfg.ServerName, cfg.NextProtos = "127.0.0.1", []string{"h2"}
	conn := tls.Client(raw, cfg)
	_, _ = io.WriteString(conn, http2.ClientPreface) // responds reports a failure
	_ = http2.NewFramer(conn, nil).WriteSettings()
	if !responds(conn) {
		return nil
	}
	return conn
}

// responds reports whether an HTTP/2 server acknowledges a ping.
func responds(conn net.Conn) bool {
	framer := http2.NewFramer(conn, conn)
	_ = framer.WritePing(false, [8]byte{}) // the read fails too
	for {
		frame, err := framer.ReadFrame()
		if _, isPing := frame.(*http2.PingFrame); isPing || err != nil {
			return err == nil
		}
	}
}

// status returns the status of an HTTP request to the first member's peer port.
func (s *secureCluster) status(p certtest.Pair, method, path string) int {
	transport := &http.Transport{TLSClientConfig: must(s.options(p).Client())()}
	defer transport.CloseIdleConnections()
	request := must(http.NewRequest(method, "https://"+s.peers[0]+path, nil))
	resp := must(transport.RoundTrip(request))
	defer resp.Body.Close()
	return resp.StatusCode
}

func (s *secureCluster) enableAuth() {
	ctx, accounts := auth.Internal(s.t.Context()), s.nodes[0].member.Accounts
	must(accounts.UserAdd(ctx, &pb.AuthUserAddRequest{Name: auth.Root, Password: "p"}))
	grant := &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}
	must(accounts.UserGrantRole(ctx, grant))
	must(accounts.AuthEnable(ctx, new(pb.AuthEnableRequest)))
}

func (s *secureCluster) await(what string, holds func() bool) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for !holds() {
		if !wait.For(ctx, 10*time.Millisecond) {
			s.t.Fatal("timed out until", what)
		}
	}
}

func TestPeerPortRejectsClientsOfTheSameCA(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 1, func(*secureCluster, *Config) {})
	alice, joiner := s.ca.Issue("alice", "alice"), s.ca.Issue("joiner", "joiner", "localhost")
	bob := s.ca.IssueWith(func(c *x509.Certificate) {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}, "bob", "m0", "bob.test")
	early := s.connect(alice, s.peers[0], "")
	if early == nil || s.status(alice, "GET", "/members") != http.StatusOK {
		t.Fatal("without authentication, the peer port must admit every certificate")
	}
	s.enableAuth()
	if responds(early) {
		t.Error("a client keeps its connection from before authentication")
	}
	for _, c := range []struct {
		certtest.Pair
		discovers, replicates bool
	}{{alice, false, false}, {bob, false, false}, {joiner, true, false}, {s.pairs[0], true, true}} {
		if got := s.status(c.Pair, "GET", "/members"); (got == http.StatusOK) != c.discovers {
			t.Errorf("%s: /members: %d", c.Cert, got)
		}
		got := s.status(c.Pair, "POST", "/autopilot")
		if (got != http.StatusForbidden) != c.replicates {
			t.Errorf("%s: /autopilot: %d", c.Cert, got)
		}
		for _, mark := range []string{"", logical.PeerMark} {
			if got := s.connect(c.Pair, s.peers[0], mark) != nil; got != c.replicates {
				t.Errorf("%s: admitted after %q: %t", c.Cert, mark, got)
			}
		}
	}
	must(s.nodes[0].member.Cluster.MemberAdd(auth.Internal(t.Context()), &pb.MemberAddRequest{
		PeerURLs: []string{"https://localhost:1"}, IsLearner: true,
	}))
	if s.connect(joiner, s.peers[0], "") == nil {
		t.Error("an added member is rejected")
	}
}

func TestPeerPortAdmitsMembersThatDialWithoutAHost(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 2, func(s *secureCluster, c *Config) {
		dialer := s.ca.Issue("dialer-"+c.Server.Name, c.Server.Name)
		c.PeerTLS.Options.ClientCertFile, c.PeerTLS.Options.ClientKeyFile = dialer.Cert, dialer.Key
	})
	s.enableAuth()
	for name, want := range map[string]bool{"m0": true, "m1": true, "alice": false, "": false} {
		if got := s.connect(s.ca.Issue("caller", name), s.peers[0], "") != nil; got != want {
			t.Errorf("common name %q: admitted: %t", name, got)
		}
	}
}

func TestPeerPortLearnsOfMembersThatItHasMissed(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 1, func(*secureCluster, *Config) {})
	s.enableAuth()
	list := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/members" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("X-Etcd-Cluster-ID", idText(s.nodes[0].Local().ClusterID()))
		fmt.Fprint(w, `[{"id":7,"name":"new","peerURLs":["https://localhost:1"]}]`)
	}
	peer := httptest.NewUnstartedServer(http.HandlerFunc(list))
	peer.Listener = tls.NewListener(peer.Listener, must(s.options(s.pairs[0]).Server()))
	peer.Start()
	defer peer.Close()
	gate := s.nodes[0].servers.listeners.peerGate
	gate.add("old", []string{"https://" + peer.Listener.Addr().String()})
	if s.connect(s.ca.Issue("new", "new", "localhost"), s.peers[0], "") == nil {
		t.Error("a member that another member lists is rejected")
	}
}

func TestPeerPortAdmitsMembersThatHaveYetToSwitchToTLS(t *testing.T) {
	t.Parallel()
	s := startSecureCluster(t, 1, func(*secureCluster, *Config) {})
	s.enableAuth()
	caller := s.ca.Issue("old", "old", "localhost")
	s.nodes[0].servers.listeners.peerGate.addConfigured(&member.Config{
		InitialCluster: map[string][]string{"m0": {"http://localhost:2380"}},
	})
	if s.connect(caller, s.peers[0], "") != nil {
		t.Error("the default peer URL admits a client")
	}
	must(s.nodes[0].member.Cluster.MemberAdd(auth.Internal(t.Context()), &pb.MemberAddRequest{
		PeerURLs: []string{"http://localhost:1"}, IsLearner: true,
	}))
	if s.connect(caller, s.peers[0], "") == nil {
		t.Error("a member with an http URL is rejected")
	}
}

func TestPeerCertificateNote(t *testing.T) {
	t.Parallel()
	s := &secureCluster{ca: certtest.NewAuthority(t, t.TempDir(), "ca")}
	c := Config{HasPeers: true}
	c.Server.Name = "a"
	c.Server.InitialCluster = map[string][]string{"a": {"https://a.test:2380"}}
	c.ClientTLS.Options = s.options(s.ca.Issue("a", "a", "a.test"))
	c.PeerTLS.Options = c.ClientTLS.Options
	if note := c.PeerCertificateNote(); note != "" {
		t.Errorf("for a certificate with the host: %s", note)
	}
	c.PeerTLS.Options.ClientCertFile = s.ca.Issue("dialer", "dialer-1").Cert
	if note := c.PeerCertificateNote(); !strings.Contains(note, `"dialer-1"`) {
		t.Errorf("for a certificate without a host: %q", note)
	}
	c.PeerTLS.Options.AllowedCNs = []string{"dialer-1"}
	if note := c.PeerCertificateNote(); note != "" {
		t.Errorf("with allowed names: %s", note)
	}
}
