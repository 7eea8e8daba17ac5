package embedded

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

// openSingle opens a single-member cluster with a client listener.
func openSingle(t *testing.T) (*kvorum.Member, kvorum.Config) {
	t.Helper()
	peers, clients := listen(t), listen(t)
	cfg := kvorum.Config{
		Name: "a", DataDir: t.TempDir(), PeerListeners: []net.Listener{peers},
		InitialCluster:      map[string][]string{"a": {"http://" + peers.Addr().String()}},
		ClientListeners:     []net.Listener{clients},
		AdvertiseClientURLs: []string{"http://" + clients.Addr().String()},
	}
	m, err := kvorum.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m, cfg
}

// TestMetricsOfEachMember checks that members in one process have separate metrics.
func TestMetricsOfEachMember(t *testing.T) {
	ctx := bounded(t)
	for puts := range 3 {
		m, cfg := openSingle(t)
		for range puts {
			if _, err := m.Client().Put(ctx, "k", "v"); err != nil {
				t.Fatal(err)
			}
		}
		<-m.Ready()
		resp, err := http.Get(cfg.AdvertiseClientURLs[0] + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if want := fmt.Sprintf("\netcd_mvcc_put_total %d\n", puts); err != nil ||
			!strings.Contains(string(body), want) || !strings.Contains(string(body),
			"\netcd_server_has_leader 1\n") {
			t.Errorf("%d puts: want %q in\n%s", puts, want, body)
		}
	}
	http.DefaultClient.CloseIdleConnections()
}

// TestEmbeddedRaftAdmin checks that RaftAdmin can shut down an embedded member.
func TestEmbeddedRaftAdmin(t *testing.T) {
	ctx := bounded(t)
	m, cfg := openSingle(t)
	conn, err := grpc.NewClient(cfg.ClientListeners[0].Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	admin := raftadminpb.NewRaftAdminClient(conn)
	asked, err := admin.Shutdown(ctx, &raftadminpb.ShutdownRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Forget(ctx, asked); err != nil {
		t.Fatal(err)
	}
	select {
	case <-m.Done():
	case <-ctx.Done():
		t.Fatal("the member did not stop")
	}
	if m.Err() != nil || m.Close() != nil {
		t.Errorf("%v, %v", m.Err(), m.Close())
	}
}

// TestEmbeddedJoin checks that an embedded member can join a running cluster, and is rejected after
// losing its data.
func TestEmbeddedJoin(t *testing.T) {
	ctx := bounded(t)
	a, at := openSingle(t)
	if _, err := a.Client().Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	peers, clients := listen(t), listen(t)
	cfg := kvorum.Config{
		Name: "b", DataDir: t.TempDir(), PeerListeners: []net.Listener{peers},
		InitialCluster:      map[string][]string{"b": {"http://" + peers.Addr().String()}},
		ClientListeners:     []net.Listener{clients},
		AdvertiseClientURLs: []string{"http://" + clients.Addr().String()},
		Join:                at.AdvertiseClientURLs,
	}
	b, err := kvorum.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	select {
	case <-b.Ready():
	case <-ctx.Done():
		t.Fatal("not ready")
	}
	if resp, err := b.Client().Get(ctx, "k"); err != nil || len(resp.Kvs) != 1 {
		t.Errorf("%v, %v", resp, err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	cfg.Join, cfg.InitialCluster["a"] = nil, at.InitialCluster["a"]
	cfg.PeerListeners, cfg.ClientListeners = []net.Listener{listenAt(t, peers)},
		[]net.Listener{listenAt(t, clients)}
	if _, err = kvorum.Open(cfg); err == nil ||
		!strings.Contains(err.Error(), "has already been bootstrapped") {
		t.Errorf("without its data: %v", err)
	}
	for _, l := range []net.Listener{peers, clients} { // Open must have closed them
		_ = listenAt(t, l).Close()
	}
	cfg.InitialCluster["c"] = []string{"http://127.0.0.1:1"}
	cfg.InitialCluster["b"] = []string{"http://127.0.0.1:2"}
	cfg.PeerListeners, cfg.ClientListeners = nil, nil
	if _, err = kvorum.Open(cfg); err == nil ||
		!strings.Contains(err.Error(), "differ from Config.InitialCluster") {
		t.Errorf("with a mismatched InitialCluster: %v", err)
	}
}
