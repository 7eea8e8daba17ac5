package embedded

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// listen opens a listener on a free port. An idle connection reserves the port until the end of the
// test, so that the kernel does not assign it to another socket while the listener is closed.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return l
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// goroutines returns the stacks of all goroutines except the caller's and those of the testing and
// os/signal packages.
func goroutines() []string {
	buf := make([]byte, 1<<20)
	buf = buf[:runtime.Stack(buf, true)]
	var out []string
	for i, g := range bytes.Split(buf, []byte("\n\n")) {
		if i > 0 && !bytes.Contains(g, []byte("testing.")) &&
			!bytes.Contains(g, []byte("os/signal.")) {
			out = append(out, string(g))
		}
	}
	return out
}

// TestOpenAndClose opens and closes a member repeatedly, and checks that data persists and that no
// listeners or goroutines leak.
func TestOpenAndClose(t *testing.T) {
	cycles := testrun.Size(10, 100)
	if testing.Short() {
		cycles = 10
	}
	dir := t.TempDir()
	before := len(goroutines())
	addr := listen(t)
	address := addr.Addr().String()
	_ = addr.Close()
	for i := range cycles {
		ctx := bounded(t) // on a slow disk, all cycles together can exceed one timeout
		// Reuse the port, which the previous member must have released.
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatalf("cycle %d: %v", i, err)
		}
		m, err := kvorum.Open(kvorum.Config{DataDir: dir, ClientListeners: []net.Listener{l}})
		if err != nil {
			t.Fatalf("cycle %d: %v", i, err)
		}
		if _, err := m.Client().Put(ctx, fmt.Sprintf("k%03d", i), "v"); err != nil {
			t.Fatalf("cycle %d: %v", i, err)
		}
		resp, err := m.Client().Get(ctx, "k", clientv3.WithPrefix())
		if err != nil || len(resp.Kvs) != i+1 {
			t.Fatalf("cycle %d: %d keys, %v", i, len(resp.Kvs), err)
		}
		if err := m.Close(); err != nil {
			t.Fatalf("cycle %d: %v", i, err)
		}
		if err := m.Close(); err != nil {
			t.Fatalf("cycle %d: closed again: %v", i, err)
		}
	}
	// Goroutines of other packages may need a moment to exit.
	var left []string
	for ctx := bounded(t); wait.For(ctx, time.Millisecond); {
		if left = goroutines(); len(left) <= before {
			return
		}
	}
	t.Errorf("%d goroutines before, %d after:\n%s", before, len(left), strings.Join(left, "\n\n"))
}

// TestThreeMembers runs a cluster in one process and connects to one member over gRPC and HTTP.
func TestThreeMembers(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	cluster := make(map[string][]string)
	var peers []net.Listener
	for i := range 3 {
		peers = append(peers, listen(t))
		cluster[fmt.Sprintf("m%d", i)] = []string{"http://" + peers[i].Addr().String()}
	}
	clients := listen(t)
	var members []*kvorum.Member
	for i := range 3 {
		cfg := kvorum.Config{
			Name: fmt.Sprintf("m%d", i), DataDir: t.TempDir(), InitialCluster: cluster,
			PeerListeners: []net.Listener{peers[i]},
		}
		if i == 0 {
			cfg.ClientListeners, cfg.AdvertiseClientURLs = []net.Listener{clients},
				[]string{"http://" + clients.Addr().String()}
		}
		m, err := kvorum.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		members = append(members, m)
	}
	for _, m := range members {
		select {
		case <-m.Ready():
		case <-ctx.Done():
			t.Fatal("not ready")
		}
	}
	if _, err := members[1].Client().Put(ctx, "k", "at 1"); err != nil {
		t.Fatal(err)
	}
	for i, m := range members {
		resp, err := m.Client().Get(ctx, "k")
		if err != nil || len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != "at 1" ||
			resp.Header.MemberId != m.ID() {
			t.Errorf("member %d: %v, %v", i, resp, err)
		}
	}
	outside, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{clients.Addr().String()},
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	if list, err := outside.MemberList(ctx); err != nil || len(list.Members) != 3 {
		t.Errorf("%v, %v", list, err)
	}
	resp, err := http.Get("http://" + clients.Addr().String() + "/kv/k")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "at 1" {
		t.Errorf("%q, %v", body, err)
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestOpenErrors(t *testing.T) {
	l := listen(t)
	if _, err := kvorum.Open(kvorum.Config{ClientListeners: []net.Listener{l}}); err == nil ||
		!strings.Contains(err.Error(), "DataDir") {
		t.Errorf("no directory: %v", err)
	}
	if _, err := l.Accept(); err == nil {
		t.Error("the listener is still open after Open failed")
	}
	dir := t.TempDir()
	m, err := kvorum.Open(kvorum.Config{DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, err := kvorum.Open(kvorum.Config{DataDir: dir}); err == nil ||
		!strings.Contains(err.Error(), "in use") {
		t.Errorf("two members on one directory: %v", err)
	}
}

func TestClosedClientIsReplaced(t *testing.T) {
	m, _ := openSingle(t)
	ctx := bounded(t)
	for range 3 {
		c := m.Client()
		if _, err := c.Put(ctx, "k", "v"); err != nil {
			t.Fatal(err)
		}
		if m.Client() != c {
			t.Error("an open client was replaced")
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Close(); err != nil {
		t.Errorf("Close with a closed client: %v", err)
	}
	if m.Client().Ctx().Err() == nil {
		t.Error("a closed member has opened a client")
	}
}
