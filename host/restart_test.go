package host_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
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

// restartWithReplay crashes a member after it has served the key "served". The restarted member
// calls replay for each command.
func restartWithReplay(t *testing.T, replay func()) (*host.Member, *host.Disk) {
	n := hosttest.NewNetwork()
	open := func(before func()) (*host.Member, *host.Disk) {
		state := host.OnDisk(func(b *host.Batch, key []byte) ([]byte, error) {
			before()
			b.Set(key, key)
			return nil, nil
		})
		return openMember(t, n.Config("a", host.Config{
			Bootstrap: true, State: state, Logger: slog.New(slog.DiscardHandler),
		})), state
	}
	m, _ := open(func() {})
	for _, key := range []string{"first", "served", "last"} {
		if _, err := m.Propose(within(t), []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	n.Crash("a")
	return open(replay)
}

func viewServed(state *host.Disk) (found bool, err error) {
	err = state.View(func(r *host.Reader) error {
		found = r.Get([]byte("served")) != nil
		return nil
	})
	return found, err
}

func TestReadWaitsForASlowReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, state := restartWithReplay(t, func() { <-time.After(25 * time.Second) })
		if found, err := viewServed(state); !found {
			t.Errorf("a view lacks a key that was served before: %v", err)
		}
	})
}

// A goroutine that waits for a mutex stops the fake clock, so this test uses the real one.
func TestReadThatBlocksTheReplayFails(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	mu.Lock()
	m, state := restartWithReplay(t, func() {
		mu.Lock()
		defer mu.Unlock()
	})
	_, err := viewServed(state)
	mu.Unlock()
	if err == nil || !strings.Contains(err.Error(), "waiting for a lock") {
		t.Errorf("a view with the lock: %v", err)
	}
	if err := m.WaitReady(within(t)); err != nil {
		t.Fatal(err)
	}
	if found, err := viewServed(state); !found {
		t.Errorf("a view after the replay: %v", err)
	}
}
