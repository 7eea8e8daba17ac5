package etcdformats

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestPeerTLS checks that etcd's peer protocol is subject to the peer TLS flags in both directions.
func TestPeerTLS(t *testing.T) {
	kvorum := harness.Program(t, "kvorum")
	dir := t.TempDir()
	ca, other := certtest.NewAuthority(t, dir, "ca"), certtest.NewAuthority(t, dir, "other")
	const host, local = "member.test", "127.0.0.1"
	pairs := map[string]certtest.Pair{
		"valid":         ca.Issue("valid", "member", host, local),
		"revoked":       ca.Issue("revoked", "member", host, local),
		"expired":       ca.IssueExpired("expired", "member", host, local),
		"other name":    ca.Issue("name", "client", "client.test", local),
		"other CA":      other.Issue("foreign", "member", host, local),
		"other address": ca.Issue("address", "member", "127.0.0.9"),
	}
	flags := []string{
		"--peer-cert-file=" + pairs["valid"].Cert, "--peer-key-file=" + pairs["valid"].Key,
		"--peer-trusted-ca-file=" + ca.File, "--peer-client-cert-auth",
		"--peer-crl-file=" + ca.Revoke("crl", true, pairs["revoked"].Serial),
	}
	certificates := map[string][]tls.Certificate{"none": nil}
	for name, pair := range pairs {
		c, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
		must(t, err)
		certificates[name] = []tls.Certificate{c}
	}
	pem, err := os.ReadFile(ca.File)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)

	for _, allowed := range []string{"cn=member", "hostname=" + host} {
		t.Run(allowed, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			peers := map[string]*tlsPeer{}
			for name := range pairs {
				peers[name] = startTLSPeer(t, certificates[name])
			}
			c := harness.NewCluster(t, harness.Config{
				Size: 1, Program: []string{kvorum, "etcd"},
				Flags: append(flags, "--peer-cert-allowed-"+allowed),
			})
			url := startFollower(t, c.Members[0], peers)
			c.Until("connect with a valid certificate", func(ctx context.Context) error {
				_, err := request(ctx, url+"/raft/probing", roots, certificates["valid"])
				return err
			})
			for name, certificate := range certificates {
				for path, want := range map[string]int{
					"/raft/probing": 200, "/version": 200, "/raft": 405, "/raft/snapshot": 405,
					"/raft/stream/message/2": 412, "/members/hashkv": 503,
				} {
					if name != "valid" {
						want = 0
					}
					if got, err := request(ctx, url+path, roots, certificate); got != want {
						t.Errorf("certificate %q, %s: got %d, want %d: %v", name, path, got,
							want, err)
					}
				}
			}
			c.UntilTrue("open a stream", peers["valid"].requested.Load)
			for name, p := range peers {
				if name == "valid" {
					continue
				}
				c.UntilTrue("connect to "+name, func() bool {
					return p.closed.Load() || p.requested.Load()
				})
				if p.requested.Load() {
					t.Errorf("the member opened a stream to a peer with the certificate %q", name)
				}
			}
		})
	}
}

// tlsPeer records the connections that a member opens to it.
type tlsPeer struct {
	url               string
	requested, closed atomic.Bool
}

func startTLSPeer(t *testing.T, certificates []tls.Certificate) *tlsPeer {
	p := new(tlsPeer)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/raft/stream/") && len(r.TLS.PeerCertificates) > 0 {
			p.requested.Store(true)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	s.TLS = &tls.Config{Certificates: certificates, ClientAuth: tls.RequestClientCert}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			p.closed.Store(true)
		}
	}
	s.StartTLS()
	t.Cleanup(s.Close)
	p.url = s.URL
	return p
}

// startFollower starts Kvorum on an etcd data directory whose other members are the given peers,
// and returns its peer URL.
func startFollower(t *testing.T, m *harness.Member, peers map[string]*tlsPeer) string {
	url := "https://" + m.Peer
	m.Flags = append(m.Flags, "--listen-peer-urls="+url, "--initial-advertise-peer-urls="+url,
		"--initial-cluster="+m.Name+"="+url)
	state := etcdsnap.State{
		ConsistentIndex: 1, Term: 1, ClusterVersion: "3.6.0",
		Revisions: func(func(etcdsnap.Revision) error) error { return nil },
	}
	add := func(name, url string) {
		id := uint64(len(state.Members) + 1)
		isLearner := name == "revoked" // a voter would be admitted, for lack of a quorum
		state.Members = append(state.Members,
			etcdsnap.Member{ID: id, Name: name, PeerURLs: []string{url}, IsLearner: isLearner})
		if isLearner {
			state.ConfState.Learners = append(state.ConfState.Learners, id)
		} else {
			state.ConfState.Voters = append(state.ConfState.Voters, id)
		}
	}
	add(m.Name, url)
	for name, p := range peers {
		add(name, p.url)
	}
	must(t, etcddir.Create(vfs.Default, m.Dir, "", 1, 1))
	w, err := openWriter(m)
	must(t, err)
	must(t, w.Append(&raftpb.HardState{Term: &state.Term},
		[]*raftpb.Entry{{Index: &state.ConsistentIndex, Term: &state.Term}}, true))
	must(t, w.WriteCheckpoint(state))
	must(t, w.Close())
	must(t, m.Start())
	return url
}

// request sends a GET request on a new connection, and returns its status or 0.
func request(
	ctx context.Context, url string, roots *x509.CertPool, certificates []tls.Certificate,
) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	config := &tls.Config{RootCAs: roots}
	if len(certificates) > 0 { // present it even if the server does not list its CA
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &certificates[0], nil
		}
	}
	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}
