package host_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// Both members crash, and one returns. Its replay is slow, so a read must wait for it.
func TestSurvivorServesWhatItServedBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		open := func(cfg host.Config, name string) (*host.Member, *host.Disk) {
			state := host.OnDisk(func(b *host.Batch, key []byte) ([]byte, error) {
				<-time.After(time.Millisecond)
				b.Set(key, key)
				return nil, nil
			})
			cfg.State, cfg.Logger = state, slog.New(slog.DiscardHandler)
			m, err := host.Open(n.Config(name, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			return m, state
		}
		a, _ := open(host.Config{Bootstrap: true}, "a")
		b, _ := open(host.Config{Join: []string{"a:1"}}, "b")
		if err := b.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		var served host.Index
		for _, key := range []string{"served", "last"} {
			served = a.Applied()
			if _, err := a.Propose(t.Context(), []byte(key)); err != nil {
				t.Fatal(err)
			}
		}
		n.Crash("b")
		n.Crash("a")
		a, _ = open(host.Config{}, "a")
		if at := a.ReadStale(func() {}); at < served {
			t.Errorf("a stale read is at index %d, but index %d was served before", at, served)
		}

		n.Crash("a")
		_, state := open(host.Config{}, "a")
		err := state.View(func(r *host.Reader) error {
			if r.Get([]byte("served")) == nil {
				t.Error("a view lacks a key that was served before")
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// Release 0.6.0 allowed this, so it must not deadlock the replay.
func TestApplyFunctionMayViewDuringAReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		for _, bootstrap := range []bool{true, false} {
			var state *host.Disk
			state = host.OnDisk(func(b *host.Batch, key []byte) ([]byte, error) {
				b.Set(key, key)
				return nil, state.View(func(*host.Reader) error { return nil })
			})
			m, err := host.Open(n.Config("a", host.Config{
				Bootstrap: bootstrap, State: state, Logger: slog.New(slog.DiscardHandler),
			}))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = m.Close() })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for _, key := range []string{"first", "second", "third"} {
				if _, err := m.Propose(ctx, []byte(key)); err != nil {
					t.Fatal(err)
				}
			}
			n.Crash("a")
		}
	})
}
