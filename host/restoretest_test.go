package host_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/archive"
)

const restoreTestInterval = 2 * time.Second

// archived returns the configuration of a first member with an archive and frequent restore tests.
func (g *group) archived(state func() host.State) host.Config {
	store, err := archive.OpenDirectory(g.t.TempDir(), false)
	g.check(err)
	return host.Config{
		Bootstrap: true, Archive: &archive.Config{Store: store},
		RestoreTestInterval: restoreTestInterval, RestoreTestState: state,
	}
}

// nextRestoreTest returns the status after a restore test that ends later than the call.
func (g *group) nextRestoreTest(name string) archive.Status {
	g.t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		s := g.members[name].Archive().Status()
		if s.Tried.On.After(began) || s.Tried.Begun.After(began) && s.Tried.Problem != "" {
			return s
		}
	}
	g.t.Fatalf("no restore test has ended: %+v", g.members[name].Archive().Status())
	return archive.Status{}
}

// wantRestoreTest checks that the next test fails with the given text, or passes if that is empty.
func (g *group) wantRestoreTest(name, want string) {
	g.t.Helper()
	synctest.Wait()
	got := g.nextRestoreTest(name).Problem
	if !strings.Contains(got, want) || want == "" && got != "" {
		g.t.Fatalf("the problem is %q, want %q", got, want)
	}
}

func TestRestoreTestRepairsTheArchive(t *testing.T) {
	for _, pattern := range []string{"run-*/base-*/part-*", "run-*/log-*"} {
		synctest.Test(t, func(t *testing.T) {
			d := disaster{newGroup(t)}
			cfg := d.archived(nil)
			a := d.mustOpen("a", cfg)
			d.wantRestoreTest("a", "")
			d.must(a.Archive().Wait(within(t), d.add("a", 1)))
			d.wantRestoreTest("a", "")
			objects, err := filepath.Glob(filepath.Join(cfg.Archive.Store.String(), pattern))
			d.must(err)
			for _, name := range objects {
				d.must(os.Truncate(name, 20))
			}
			d.wantRestoreTest("a", "corrupt")
			d.wantRestoreTest("a", "")
			got, store := &counter{}, cfg.Archive.Store
			_, err = host.Recall(t.Context(), store, archive.Point{}, host.InMemory(got))
			if err != nil || got.N != 1 {
				t.Errorf("%s: restored %d, %v", pattern, got.N, err)
			}
		})
	}
}

// hashedCounter is a counter with a state hash. restored, if set, is called after Restore.
type hashedCounter struct {
	counter
	restored func(*counter)
}

func (c *hashedCounter) StateHash(uint64) uint64 { return uint64(c.N) }

func (c *hashedCounter) Restore(r io.Reader) error {
	if c.restored != nil {
		defer c.restored(&c.counter)
	}
	return c.counter.Restore(r)
}

// TestRestoreTestFindsApplicationFaults delays the base snapshot until the group is idle, so that
// the archive has neither a command nor a regular checkpoint after it.
func TestRestoreTestFindsApplicationFaults(t *testing.T) {
	live := &hashedCounter{}
	with := func(f func(*counter)) host.State { return host.InMemory(&hashedCounter{restored: f}) }
	for _, c := range []struct {
		name, want string
		state      host.State
	}{
		{"correct", "", with(nil)},
		{"loses data", "divergence", with(func(c *counter) { c.N = 0 })},
		{"panics", "panicked: bug", with(func(*counter) { panic("bug") })},
		{"other kind", "same kind of state", onDisk("")},
		{"live state", "must return a new", host.InMemory(live)},
		{"nil", "must return a new", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := disaster{newGroup(t)}
				live.N = 0
				cfg := d.archived(func() host.State { return c.state })
				cfg.State = host.InMemory(live)
				idle := time.Now().Add(10 * time.Second)
				cfg.Archive.CheckStore = func() error {
					if time.Now().Before(idle) {
						return os.ErrNotExist
					}
					return nil
				}
				d.mustOpen("a", cfg)
				d.add("a", 1)
				d.wantRestoreTest("a", c.want)
				d.add("a", 2)
			})
		})
	}
}

func TestRestoreTestFailureFollowsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := disaster{newGroup(t)}
		cfg := d.archived(func() host.State { return nil })
		cfg.RestoreTestInterval = 0
		a := d.mustOpen("a", cfg)
		time.Sleep(5 * time.Second)
		d.wantMetric("a", "kvorum_host_archive_failing 1")
		cfg.Bootstrap, cfg.Join, cfg.RestoreTestState = false, []string{"a:1"}, nil
		cfg.RestoreTestInterval = archive.DefaultTestInterval
		d.must(d.mustOpen("b", cfg).WaitReady(within(t)))
		time.Sleep(2 * time.Second)
		d.must(a.TransferLeadership(within(t), "b"))
		time.Sleep(45 * time.Second)
		d.wantMetric("a", "kvorum_host_archive_failing 0")
		d.wantMetric("b", "kvorum_host_archive_failing 1")
		d.wantMetric("b", "# TYPE kvorum_archive_tried_age_seconds gauge")
	})
}

func TestRestoreTestsAreOptIn(t *testing.T) {
	for interval, state := range map[time.Duration]func() host.State{
		0: nil, -1: func() host.State { return host.InMemory(&counter{}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			d := disaster{newGroup(t)}
			cfg := d.archived(state)
			cfg.RestoreTestInterval = interval
			a := d.mustOpen("a", cfg)
			d.must(a.Archive().Wait(within(t), d.add("a", 1)))
			synctest.Wait()
			if s := a.Archive().Status(); s.Tried != (archive.Tried{}) || !s.Untried.IsZero() {
				t.Errorf("interval %v: %+v", interval, s)
			}
		})
	}
}

// TestRestoreTestOnAFailingDisk lets each test write more than the previous one, until one passes.
func TestRestoreTestOnAFailingDisk(t *testing.T) {
	t.Parallel()
	runDisaster(t, func(t *testing.T, d disaster) {
		var tests, left atomic.Int64
		cfg := d.archived(func() host.State {
			left.Store(3 * tests.Add(1))
			return d.state("")
		})
		cfg.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.Contains(op.Path, datadir.ArchiveScratch) &&
				op.Kind != errorfs.OpRemoveAll &&
				op.Kind.ReadOrWrite() == errorfs.OpIsWrite && left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		}))
		a := d.mustOpen("a", cfg)
		d.add("a", 1)
		for s := d.nextRestoreTest("a"); s.Problem != ""; s = d.nextRestoreTest("a") {
			if !strings.Contains(s.Problem, syscall.ENOSPC.Error()) {
				t.Fatal(s.Problem)
			}
		}
		d.add("a", 2)
		d.must(a.Close())
		_, err := cfg.FS.Stat("data/a/" + datadir.ArchiveScratch)
		if err == nil || tests.Load() < 3 {
			t.Errorf("the temporary directory after %d tests: %v", tests.Load(), err)
		}
	})
}

func TestRestoreTestOfAnEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := engines{newGroup(t), t.TempDir()}
		var last atomic.Pointer[counterEngine]
		a := g.run("a", &counterEngine{}, g.archived(func() host.State {
			last.Store(&counterEngine{})
			return host.OnEngine(last.Load())
		}))
		g.wantRestoreTest("a", "")
		g.must(g.add("a", "7"))
		g.wantRestoreTest("a", "")
		if g.must(a.Close()); last.Load().committed.N != 7 {
			t.Errorf("restored %d, want 7", last.Load().committed.N)
		}
	})
}
