package hosttest_test

import (
	"context"
	"flag"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
	"github.com/kvorum/kvorum/replica/archive"
)

// These tests check documented behavior of package host as a program on a Network sees it.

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
	cfg.Bootstrap = name == "a"
	if !cfg.Bootstrap {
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

// journal returns a state that appends each command, and returns all of them.
func journal() *host.Disk {
	return host.OnDisk(func(b *host.Batch, command []byte) ([]byte, error) {
		b.Set(nil, append(b.Get(nil), string(command)+";"...))
		return b.Get(nil), nil
	})
}

func TestKeyCoversOneCommandForEachName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, hosttest.NewNetwork(), "a", host.Config{State: journal()})
		for range 2 {
			key := host.WithIdempotencyKey(within(t), "key")
			_, err := a.Propose(key, []byte("x"))
			must(t, err)
			got, err := a.Propose(host.WithCommandName(key, "second"), []byte("x"))
			if string(got) != "x;x;" {
				t.Errorf("got %q, %v", got, err)
			}
		}
	})
}

func TestMemberDiskIsAMemFS(t *testing.T) {
	if _, ok := hosttest.NewNetwork().Config("a", host.Config{}).FS.(*vfs.MemFS); !ok {
		t.Error("the disk is not a *vfs.MemFS")
	}
}

func TestRecallLeavesNoFiles(t *testing.T) {
	store, err := archive.OpenDirectory(t.TempDir(), true)
	must(t, err)
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		for range 2 {
			a := start(t, n, "a", host.Config{
				State: journal(), Archive: &archive.Config{Store: store},
			})
			idle(5 * time.Second)
			_, err := a.Propose(within(t), []byte("key"))
			must(t, err)
			idle(5 * time.Second)
			n.Crash("a")
			_ = a.Close()
		}
		past := journal()
		_, err := host.Recall(within(t), store, archive.Point{}, past)
		must(t, err)
		defer past.Forget() // a program could exit instead
		if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
			t.Errorf("temporary files: %v, %v", left, err)
		}
	})
}

func TestRequestsWithoutADeadlineFailWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		a := start(t, n, "a", host.Config{State: journal()})
		start(t, n, "b", host.Config{State: journal()})
		n.Cut("a", "b")
		failed := make(chan error, 2)
		go func() {
			_, err := a.Propose(context.Background(), []byte("key"))
			failed <- err
		}()
		go func() { failed <- a.Read(context.Background(), func() {}) }()
		idle(12 * time.Second)
		if len(failed) < 2 || <-failed == nil || <-failed == nil {
			t.Error("Propose and Read must fail after 10 s")
		}
	})
}

func TestAddFlagsSkipsDefinedFlags(t *testing.T) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	own := flags.String("memory-budget", "", "")
	new(host.Config).AddFlags(flags)
	must(t, flags.Parse([]string{"--memory-budget=small"}))
	if *own != "small" {
		t.Errorf("the program's flag is %q", *own)
	}
}

func TestRequestsWaitUntilTheirDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		a := start(t, n, "a", host.Config{State: journal()})
		start(t, n, "b", host.Config{State: journal()})
		n.Cut("a", "b")
		time.AfterFunc(30*time.Second, n.Heal)
		read := make(chan error, 1)
		go func() { read <- a.Read(within(t), func() {}) }()
		_, err := a.Propose(within(t), []byte("key"))
		must(t, err)
		must(t, <-read)
	})
}

func TestSlowCommandWithoutADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, hosttest.NewNetwork(), "a", host.Config{
			State: host.OnDisk(func(*host.Batch, []byte) ([]byte, error) {
				idle(15 * time.Second)
				return nil, nil
			}),
		})
		_, err := a.Propose(t.Context(), []byte("key"))
		must(t, err)
	})
}

// Open does not wait for the replay of the Raft log, so Apply may depend on a setup that follows.
func TestOpenReturnsBeforeTheReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		open := func(configured <-chan struct{}, applied *int) *host.Member {
			m, err := host.Open(n.Config("a", host.Config{
				Bootstrap: true,
				State: host.OnDisk(func(*host.Batch, []byte) ([]byte, error) {
					<-configured
					*applied++
					return nil, nil
				}),
			}))
			must(t, err)
			t.Cleanup(func() { _ = m.Close() })
			return m
		}
		var before, after int
		configured := make(chan struct{})
		a := open(configured, &before)
		close(configured)
		must(t, a.WaitReady(within(t)))
		_, err := a.Propose(within(t), []byte("key"))
		must(t, err)
		idle(time.Second)
		n.Crash("a")

		configured = make(chan struct{})
		a = open(configured, &after)
		close(configured)
		must(t, a.WaitReady(within(t)))
		if after != 1 {
			t.Errorf("the restart applied %d commands, want 1", after)
		}
	})
}
