package releasedprograms

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// idle lets time pass on the fake clock of a synctest bubble.
func idle(d time.Duration) { <-time.After(d) }

// start starts a member of a group that member a bootstraps.
func start(t *testing.T, n *hosttest.Network, name string, cfg host.Config) *host.Member {
	t.Helper()
	cfg.TickInterval, cfg.Logger = 100*time.Millisecond, slog.New(slog.DiscardHandler)
	if cfg.Bootstrap = name == "a"; !cfg.Bootstrap {
		cfg.Join = []string{"a:1"}
	}
	m, err := host.Open(n.Config(name, cfg))
	must(t, err)
	t.Cleanup(func() { _ = m.Close() })
	must(t, m.WaitReady(within(t)))
	// The new member can apply its promotion first, and until the leader has applied it too, the
	// leader commits without that member.
	synctest.Wait()
	return m
}

func dial(t *testing.T, n *hosttest.Network) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///a:1", grpc.WithContextDialer(n.Dial("client")),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// records returns a state whose values are equivalent on all members, but are encoded differently,
// as with gob or protobuf maps.
func records(encoding string) *host.Disk {
	return host.OnDisk(func(b *host.Batch, key []byte) ([]byte, error) {
		b.Set(key, fmt.Append(nil, "record ", encoding))
		return nil, nil
	})
}
