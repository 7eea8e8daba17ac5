package host_test

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/replica"
)

// TestFastFailover checks that a command that is proposed right after the leader's process has
// exited completes within one tick.
func TestFastFailover(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		for _, name := range []string{"a", "b", "c"} {
			cfg := g.network.Config(name, host.Config{
				State: g.state(name), Logger: g.logger(name), Bootstrap: true,
				TickInterval: replica.DefaultTickInterval,
			})
			if name != "a" {
				cfg.Bootstrap, cfg.Join = false, addressesOf("a")
			}
			dial := cfg.Dial // Crash alone is a power loss, which refuses no connection
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					err = errors.Join(err, syscall.ECONNREFUSED)
				}
				return conn, err
			}
			m, err := host.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			g.members[name] = m
		}
		g.wantVoters("a=a b=b c=c")
		advanceClock(time.Second)
		survivor := g.members["b"]
		term, crashed := survivor.Status().Term, time.Now()
		g.network.Crash("a")
		if _, err := survivor.Propose(within(t), []byte("1")); err != nil {
			t.Fatal(err)
		}
		took, now := time.Since(crashed), survivor.Status().Term
		if took >= replica.DefaultTickInterval || now != term+1 {
			t.Errorf("the failover took %v, from term %d to %d", took, term, now)
		}
	})
}
