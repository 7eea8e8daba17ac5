package embedded

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// A member that restarts in the term in which it stopped is not ready until it has the writes that
// it missed.
func TestReadyAfterRestart(t *testing.T) {
	testrun.RequireE2E(t)
	ctx := bounded(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster := make(map[string][]string)
	var configs []kvorum.Config
	for i := range 3 {
		name, l := fmt.Sprint("m", i), listen(t)
		cluster[name] = []string{"http://" + l.Addr().String()}
		configs = append(configs, kvorum.Config{
			Name: name, DataDir: t.TempDir(), InitialCluster: cluster,
			PeerListeners: []net.Listener{l},
		})
	}
	// A duplicate of the socket keeps the port reserved during the restart.
	socket, err := configs[2].PeerListeners[0].(*net.TCPListener).File()
	if err != nil {
		t.Skipf("cannot duplicate a listener on this platform: %v", err)
	}
	defer socket.Close()
	open := func(i int) *kvorum.Member {
		m, err := kvorum.Open(configs[i])
		must(err)
		t.Cleanup(func() { _ = m.Close() })
		return m
	}
	awaitReady := func(m *kvorum.Member) {
		select {
		case <-m.Ready():
		case <-ctx.Done():
			t.Fatal("not ready")
		}
	}
	first, _, last := open(0), open(1), open(2)
	awaitReady(last)
	must(last.Close())
	const missed = 20
	for i := range missed {
		_, err := first.Client().Put(ctx, fmt.Sprint("key", i), "")
		must(err)
	}
	configs[2].PeerListeners[0], err = net.FileListener(socket)
	must(err)
	last = open(2)
	awaitReady(last)
	resp, err := last.Client().Get(ctx, "key", clientv3.WithPrefix(), clientv3.WithSerializable())
	must(err)
	if resp.Count != missed {
		t.Errorf("ready with %d of %d acknowledged writes", resp.Count, missed)
	}
}

func TestClientsAreServedOnceReadinessIsLogged(t *testing.T) {
	ctx, clients := bounded(t), listen(t)
	read := func() error {
		resp, err := http.Get("http://" + clients.Addr().String() + "/kv/missing")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusNotFound {
			return fmt.Errorf("got %s for a missing key", resp.Status)
		}
		return nil
	}
	result := make(chan error, 1)
	// The read runs while the member is still logging the message.
	hook := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Value.String() == "ready to serve client requests" {
			result <- read()
		}
		return a
	}}
	m, err := kvorum.Open(kvorum.Config{
		DataDir: t.TempDir(), ClientListeners: []net.Listener{clients},
		Logger: slog.New(slog.NewTextHandler(io.Discard, hook)),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		t.Error(err)
	}
}
