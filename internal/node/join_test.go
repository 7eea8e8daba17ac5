package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

// TestClientURLHint checks that a member that is rejected on a client URL gets a hint with the
// flags that it needs.
func TestClientURLHint(t *testing.T) {
	unreachable := func(tls bool, text string) error {
		return &client.UnreachableError{Causes: []client.Cause{{TLS: tls, Err: errors.New(text)}}}
	}
	if got := clientURLHint(unreachable(true, "connection refused"), false); got != "" {
		t.Errorf("a closed port got the hint %q", got)
	}
	for _, c := range []struct {
		err  error
		want string
	}{
		{rpctypes.ErrGRPCPermissionDenied, "--join-user"},
		{fmt.Errorf("member list: %w", rpctypes.ErrGRPCUserEmpty), "--join-user"},
		{rpctypes.ErrGRPCUserNotFound, "--join-user"}, // the certificate matches no user
		{unreachable(true, "remote error: tls: certificate required"), "--cert-file"},
		{unreachable(false, "EOF"), ""},
		{rpctypes.ErrGRPCNoLeader, ""},
	} {
		if got := clientURLHint(c.err, true); !strings.Contains(got, c.want) ||
			(got == "") != (c.want == "") {
			t.Errorf("%v: %q, want %q", c.err, got, c.want)
		}
		again := isRetryable(fmt.Errorf("add this member: %w: some hint", c.err))
		if again == (c.want == "--join-user") {
			t.Errorf("isRetryable(%v) = %v", c.err, again)
		}
	}
}

// oneAddress is a discovery source that always returns the same address.
type oneAddress bootstrap.Address

func (a oneAddress) Lookup(context.Context) ([]bootstrap.Address, error) {
	return []bootstrap.Address{bootstrap.Address(a)}, nil
}

func (a oneAddress) String() string { return a.URL }

// TestJoinRetryVerifiesTheDiscoveryName checks that a member that was discovered by its IP address
// is still verified against the DNS name in the requests that follow the first.
func TestJoinRetryVerifiesTheDiscoveryName(t *testing.T) {
	const name, ownURL = "members.test", "https://new.members.test:2380"
	pair := certtest.NewAuthority(t, t.TempDir(), "ca").Issue("peer", "peer", name)
	cert, err := tls.LoadX509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	members := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/health" {
			fmt.Fprint(w, "{}")
			return
		}
		if r.URL.Path != "/members" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("X-Etcd-Cluster-ID", "7")
		fmt.Fprintf(w, `[{"id": 9, "peerURLs": [%q]}, {"id": 1, "clientURLs": ["a"]}]`, ownURL)
	}
	peer := httptest.NewUnstartedServer(http.HandlerFunc(members))
	peer.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	peer.StartTLS()
	defer peer.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(peer.Certificate())

	e := joiner{&Config{Entry: Entry{Source: oneAddress{URL: peer.URL, ServerName: name}}}}
	e.Server.Name, e.Server.InitialCluster = "new", map[string][]string{"new": {ownURL}}
	e.Server.Logger = slog.New(slog.DiscardHandler)
	e.Server.PeerTLS = func() *tls.Config { return &tls.Config{RootCAs: trusted} }
	found, err := e.findCluster(t.Context())
	if err != nil || !found.Quorum {
		t.Fatalf("found %+v: %v", found, err)
	}
	var seen observation
	retrying := starter{joiner: e, joining: 8}
	if retrying.observeSlot(t.Context(), &seen, found); seen.Cluster.Err == nil {
		t.Error("a retry switched to another cluster")
	}
}

func TestJoinWaitsForTheFirstClientURL(t *testing.T) {
	for _, started := range []bool{false, true} {
		cluster := &bootstrap.Cluster{Members: []bootstrap.Member{{ID: 1, PeerOnly: started}}}
		_, _, err := joiner{new(Config)}.addSelf(t.Context(), cluster, nil, false)
		if err == nil || isRetryable(err) == started {
			t.Errorf("started %t: %v", started, err)
		}
	}
}
