package host_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"io"
	"log/slog"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

// disaster is a group under fake time, with helpers for recovery tests.
type disaster struct{ *group }

func runDisaster(t *testing.T, test func(t *testing.T, d disaster)) {
	for kind, state := range stateKinds {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := disaster{newGroup(t)}
				d.state = state
				test(t, d)
			})
		})
	}
}

func (d disaster) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// open is like start, but returns the error. A non-nil cfg.FS replaces the member's disk.
func (d disaster) open(name string, cfg host.Config) (*host.Member, error) {
	fs := cfg.FS
	if cfg.State == nil {
		cfg.State = d.state(name)
	}
	cfg.Logger = slog.New(slog.DiscardHandler)
	if cfg = d.network.Config(name, cfg); fs != nil {
		cfg.FS, cfg.Limits.SegmentBytes = fs, 4096
	}
	m, err := host.Open(cfg)
	if err != nil {
		_ = cfg.Listener.Close()
		return nil, err
	}
	d.t.Cleanup(func() { _ = m.Close() })
	d.members[name] = m
	return m, nil
}

func (d disaster) mustOpen(name string, cfg host.Config) *host.Member {
	d.t.Helper()
	m, err := d.open(name, cfg)
	d.must(err)
	return m
}

func (d disaster) wantError(name string, cfg host.Config, text string) {
	d.t.Helper()
	if _, err := d.open(name, cfg); err == nil || !strings.Contains(err.Error(), text) {
		d.t.Fatalf("Open returns %v, want %q", err, text)
	}
}

// add adds 1 on a member, checks the sum and returns the index.
func (d disaster) add(name string, sum int) host.Index {
	d.t.Helper()
	got, at, err := d.members[name].ProposeIndexed(within(d.t), []byte("1"))
	if err != nil || string(got) != strconv.Itoa(sum) {
		d.t.Fatalf("the sum at %s is %q, want %d (%v)", name, got, sum, err)
	}
	return at
}

func (d disaster) crash(names ...string) {
	for _, name := range names {
		d.network.Crash(name)
	}
	for _, name := range names {
		_ = d.members[name].Close()
	}
	time.Sleep(time.Second)
}

func (d disaster) destroy(names ...string) {
	d.crash(names...)
	for _, name := range names {
		d.network.Wipe(name)
	}
}

func (d disaster) backup(name string) string {
	d.t.Helper()
	f, err := os.Create(filepath.Join(d.t.TempDir(), "backup"))
	d.must(err)
	_, err = d.members[name].Backup(within(d.t), f)
	d.must(errors.Join(err, f.Close()))
	return f.Name()
}

var force = host.Config{ForceNewCluster: true}

func TestForceNewCluster(t *testing.T) {
	t.Parallel()
	runDisaster(t, func(t *testing.T, d disaster) {
		d.three()
		client := d.dial("a", "b", "c")
		wantSum(t, client, "1", "1")
		d.read("a")
		d.crash("a")
		d.wantError("a", force, host.ErrHasQuorum.Error())
		lost := d.add("b", 2) // a never receives this
		term := d.members["b"].Status().Term
		d.crash("b", "c")
		d.wantError("d", force, "has no data")

		a := d.mustOpen("a", force)
		if at := d.add("a", 2); at <= lost || a.Status().Term <= term {
			t.Errorf("index %d and term %d after %d and %d", at, a.Status().Term, lost, term)
		}
		wantSum(t, client, "1", "3")

		// The former members return together, and could form a quorum of the old group.
		d.wantError("b", force, host.ErrLeftBehind.Error())
		for _, m := range []*host.Member{d.mustOpen("b", host.Config{}),
			d.mustOpen("c", host.Config{})} {
			select {
			case <-m.Done():
			case <-within(t).Done():
			}
			if !errors.Is(m.Err(), host.ErrLeftBehind) {
				t.Fatalf("former member %s: %v", m.Name(), m.Err())
			}
		}
		d.destroy("b", "c")
		d.must(d.mustOpen("b", host.Config{Join: []string{"a:1"}}).WaitReady(within(t)))
		d.add("b", 4)

		// A flag that was left behind removes no member. A start without it rearms it.
		d.crash("a", "b")
		for i, cfg := range []host.Config{force, {}, force} {
			if got := len(d.mustOpen("a", cfg).Members()); got != 2-i/2 {
				t.Fatalf("%d members after start %d", got, i)
			}
			d.crash("a")
		}
		d.mustOpen("a", host.Config{})
		d.add("a", 5)
	})
}

// TestForceNewClusterOnLearner also retries a call from before the disaster.
func TestForceNewClusterOnLearner(t *testing.T) {
	runDisaster(t, func(t *testing.T, d disaster) {
		d.start("a", host.Config{Bootstrap: true})
		d.must(d.start("b", host.Config{Join: []string{"a:1"}, Learner: true}).WaitReady(within(t)))
		opened, err := d.plain("a").OpenSession(within(t), nil)
		d.must(err)
		call := func(name string) {
			_, err := d.plain(name).Propose(numbered(within(t), opened.GetSession(), 0, 0),
				&hostpb.ProposeRequest{Command: []byte("1")})
			d.must(err)
		}
		call("a")
		d.read("b")
		d.crash("b")
		lost, err := d.plain("a").OpenSession(within(t), nil)
		d.must(err)
		d.destroy("a")
		d.mustOpen("b", force)
		call("b")
		d.add("b", 2)
		fresh, err := d.plain("b").OpenSession(within(t), nil)
		if err != nil || fresh.GetSession() <= lost.GetSession() {
			t.Errorf("session %d after %d (%v)", fresh.GetSession(), lost.GetSession(), err)
		}
	})
}

// TestLearnersAreLeftBehind covers a learner that has run for long, and two that have no data yet.
func TestLearnersAreLeftBehind(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	runDisaster(t, func(t *testing.T, d disaster) {
		a, join := d.start("a", host.Config{Bootstrap: true}), []string{"a:1"}
		d.must(d.mustOpen("b", host.Config{Join: join, Learner: true}).WaitReady(within(t)))
		d.must(d.mustOpen("e", host.Config{Join: join}).WaitReady(within(t)))
		hello, err := d.plain("a").Hello(within(t), nil)
		d.must(err)
		for _, name := range []string{"c", "d"} {
			id := d.mustOpen(name, host.Config{}).ID()
			_, err := d.plain(name).Invite(within(t), &hostpb.InviteRequest{
				Cluster: hello.GetCluster(), Id: uint64(id),
				Members: []*hostpb.Member{{Name: "a", Id: uint64(a.ID()), Address: "a:1"}},
			})
			d.must(err)
		}
		d.crash("d")
		d.mustOpen("d", host.Config{Join: join})
		expect := func(want error) {
			time.Sleep(time.Minute)
			for _, name := range []string{"b", "c", "d"} {
				if err := d.members[name].Err(); !errors.Is(err, want) {
					t.Errorf("member %s stopped with %v, want %v", name, err, want)
				}
			}
		}
		expect(nil)
		d.crash("a", "e")
		d.mustOpen("a", force)
		expect(host.ErrLeftBehind)
	})
}

// TestRestoreNeverReusesAnIndex restores the same point several times, in every way.
func TestRestoreNeverReusesAnIndex(t *testing.T) {
	runDisaster(t, func(t *testing.T, d disaster) {
		store, err := archive.OpenDirectory(t.TempDir(), false)
		d.must(err)
		a := d.start("a", host.Config{Bootstrap: true, Archive: &archive.Config{Store: store}})
		d.must(a.Archive().Wait(within(t), 1))
		point := archive.Point{Index: d.add("a", 1)}
		d.must(a.Archive().Wait(within(t), point.Index))
		file, last := d.backup("a"), d.add("a", 2)
		recalled := d.state("a")
		_, err = host.Recall(within(t), store, point, recalled)
		d.must(err)
		for i, cfg := range []host.Config{
			{RestoreSnapshot: file}, {RestoreSnapshot: file},
			{State: recalled, Bootstrap: true},
			{RestoreArchive: store, RestorePoint: point, Archive: &archive.Config{Store: store}},
		} {
			d.destroy("a")
			d.mustOpen("a", cfg)
			if first := d.add("a", 2); first <= last {
				t.Errorf("restore %d: index %d after %d", i, first, last)
			}
			d.crash("a")
			a = d.mustOpen("a", cfg) // the option is ignored now
			last = d.add("a", 3)
		}
		// The restored group continues the archive.
		d.must(a.Archive().Wait(within(t), last))
		d.destroy("a")
		d.mustOpen("a", host.Config{RestoreArchive: store})
		d.must(d.mustOpen("b", host.Config{Join: []string{"a:1"}}).WaitReady(within(t)))
		d.add("b", 4)
	})
}

func TestRestoreIsRejected(t *testing.T) {
	runDisaster(t, func(t *testing.T, d disaster) {
		d.three()
		d.add("a", 1)
		file := d.backup("b")
		restore := host.Config{RestoreSnapshot: file}
		d.crash("a")
		d.wantError("a", restore, "holds a member's data")
		d.network.Wipe("a")
		d.add("b", 2)
		d.wantError("a", restore, host.ErrHasQuorum.Error())
		d.wantError("a", host.Config{Bootstrap: true}, "did not complete")
		d.destroy("b", "c")
		for _, other := range stateKinds {
			if _, isDisk := other("").(*host.Disk); isDisk != strings.HasSuffix(t.Name(), "disk") {
				d.wantError("a", host.Config{RestoreSnapshot: file, State: other("")},
					"created with")
			}
		}
		d.wantError("a", host.Config{RestoreSnapshot: file, ForceNewCluster: true}, "exclusive")
		d.wantError("a", host.Config{RestorePoint: archive.Point{Index: 1}}, "requires")
		d.mustOpen("a", restore)
		d.add("a", 2)
		d.crash("a")
		d.mustOpen("a", host.Config{})
		d.must(os.Truncate(file, 100))
		d.wantError("b", restore, "truncated")
	})
}

func TestRestoreIsRejectedIfTheGroupDeniesTheCheck(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		d := disaster{g}
		deny := func(context.Context, string) error { return errors.New("no token") }
		a := d.start("a", host.Config{Bootstrap: true, Authorize: deny})
		d.start("b", host.Config{})
		d.must(a.AddLearner(within(t), "b", "b:1"))
		restore := host.Config{RestoreSnapshot: d.backup("a")}
		d.destroy("b")
		d.wantError("b", restore, "no token")
		d.mustOpen("staging", restore)
		d.destroy("a")
		d.start("a", host.Config{Authorize: deny}) // has no group
		d.mustOpen("b", restore)
	})
}

func TestRestoreIsRejectedAtANewAddress(t *testing.T) {
	withFakeClock(t, func(t *testing.T, g *group) {
		d := disaster{g}
		d.three()
		cfg := host.Config{
			RestoreSnapshot: d.backup("a"), Join: []string{"a:1"}, State: d.state("c"),
		}
		d.destroy("c")
		m, err := host.Open(d.network.ConfigAt("c", "elsewhere", cfg))
		if err == nil {
			_ = m.Close()
		}
		if !errors.Is(err, host.ErrHasQuorum) {
			t.Errorf("Open returns %v", err)
		}
	})
}

// TestRecoveryCrashAtEachOperation cuts the power while a group is forced or restored.
func TestRecoveryCrashAtEachOperation(t *testing.T) {
	t.Parallel()
	runDisaster(t, func(t *testing.T, d disaster) {
		old := faultfs.NewCutter(0)
		d.mustOpen("a", host.Config{Bootstrap: true, FS: old.FS()})
		d.must(d.mustOpen("b", host.Config{Join: []string{"a:1"}}).WaitReady(within(t)))
		d.add("a", 1)
		file, last := d.backup("a"), d.add("b", 2)
		d.read("a")
		d.destroy("a", "b")
		for _, c := range []struct {
			cfg host.Config
			cut *faultfs.Cutter
			sum int
		}{{force, old, 3}, {host.Config{RestoreSnapshot: file}, faultfs.NewCutter(0), 2}} {
			var disks []*vfs.MemFS
			c.cut.Set(func(fs *vfs.MemFS, _ string) { disks = append(disks, fs) })
			c.cfg.FS = c.cut.FS()
			a := d.mustOpen("a", c.cfg)
			c.cut.Set(nil)
			d.must(a.Close())
			step := 1
			if strings.HasSuffix(t.Name(), "disk") {
				step = 13 // opening a database is slow
			}
			for i := 0; i < len(disks); i += step {
				c.cfg.FS = disks[i]
				a := d.mustOpen("a", c.cfg)
				if at := d.add("a", c.sum); at <= last || len(a.Members()) != 1 {
					t.Fatalf("crash %d: index %d after %d, members %v", i, at, last, a.Members())
				}
				d.must(a.Close())
			}
			if len(disks) < 20 {
				t.Errorf("only %d crashes", len(disks))
			}
		}
	})
}

// TestRandomDisasters mixes writes, backups, crashes, forced groups and restores.
func TestRandomDisasters(t *testing.T) {
	t.Parallel()
	runDisaster(t, func(t *testing.T, d disaster) {
		rng := mathrand.New(mathrand.NewPCG(1, uint64(len(t.Name()))))
		names := []string{"a", "b"}
		d.mustOpen("a", host.Config{Bootstrap: true})
		file, saved, sum, last := d.backup("a"), 0, 0, host.Index(0)
		for step := range 6 {
			join := host.Config{Join: []string{names[0] + ":1"}}
			d.must(d.mustOpen(names[1], join).WaitReady(within(t)))
			for range 1 + rng.IntN(3) {
				if rng.IntN(3) == 0 {
					file, saved = d.backup(names[rng.IntN(2)]), sum
				}
				sum++
				at := d.add(names[rng.IntN(2)], sum)
				if at <= last {
					t.Fatalf("step %d: index %d after %d", step, at, last)
				}
				last = at
			}
			rng.Shuffle(2, func(i, j int) { names[i], names[j] = names[j], names[i] })
			d.crash(names...) // both members have every acknowledged write
			d.network.Wipe(names[1])
			if rng.IntN(2) == 0 {
				d.network.Wipe(names[0])
				d.mustOpen(names[0], host.Config{RestoreSnapshot: file})
				sum = saved
			} else {
				d.mustOpen(names[0], force)
			}
			d.crash(names[0])
			d.mustOpen(names[0], host.Config{})
		}
	})
}

func TestEmptyArchiveKey(t *testing.T) {
	dir := t.TempDir()
	location := "--archive=" + dir
	synctest.Test(t, func(t *testing.T) {
		d := disaster{newGroup(t)}
		parse := func(args ...string) host.Config {
			cfg, flags := host.Config{Bootstrap: true}, flag.NewFlagSet("", flag.ContinueOnError)
			cfg.AddArchiveFlags(flags, func(dir, _ string, create bool) (archive.Store, error) {
				return archive.OpenDirectory(dir, create)
			})
			d.must(flags.Parse(append(args, "--archive-key=")))
			return cfg
		}
		d.wantError("a", parse(location), "--archive-key is empty")
		d.mustOpen("a", parse())
		d.closeMembers("a")
		// A member with data serves, but writes no backup.
		a := d.mustOpen("a", parse(location))
		synctest.Wait()
		problem := a.Archive().Status().Problem
		if files, _ := os.ReadDir(dir); len(files) > 0 || !strings.Contains(problem, "is empty") {
			t.Errorf("the archive has %v, and the problem %q", files, problem)
		}
	})
}

func TestAmbiguousLocationsAreRejected(t *testing.T) {
	for _, arg := range []string{"--archive=bucket/prefix", "--archive=", "--witness=bucket"} {
		cfg, flags := new(host.Config), flag.NewFlagSet("", flag.ContinueOnError)
		flags.SetOutput(io.Discard)
		cfg.AddArchiveFlags(flags, nil)
		cfg.AddWitnessFlag(flags, nil)
		if flags.Parse([]string{arg}) == nil {
			t.Errorf("%s was accepted", arg)
		}
	}
}

func TestArchiveFlagsAndMetrics(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		d := disaster{newGroup(t)}
		parse := func(args ...string) host.Config {
			cfg, flags := new(host.Config), flag.NewFlagSet("", flag.ContinueOnError)
			cfg.AddFlags(flags)
			cfg.AddArchiveFlags(flags, nil)
			d.must(flags.Parse(args))
			return *cfg
		}
		d.wantError("a", parse("--archive", "s3://bucket/prefix"), "only directories")
		d.wantError("a", parse("--archive", "./data/a/backup"), "inside the data directory")
		d.wantError("a", parse("--archive-all-days", "1"), "require --archive")
		a := d.mustOpen("a", parse("--raft_bootstrap", "--archive", dir, "--archive-all-days", "1"))
		d.must(a.Archive().Wait(within(t), d.add("a", 1)))
		time.Sleep(5 * time.Second)
		before := time.Now()
		time.Sleep(5 * time.Second)
		d.must(a.Archive().Wait(within(t), d.add("a", 2)))

		client := http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return d.network.Dial("x")(ctx, "a:1")
			},
		}}
		resp, err := client.Get("http://localhost/metrics")
		d.must(err)
		body, err := io.ReadAll(resp.Body)
		d.must(errors.Join(err, resp.Body.Close()))
		for _, want := range []string{"writes 1", "restorable 1", "lag_seconds ", "age_seconds "} {
			if !strings.Contains(string(body), "\nkvorum_archive_"+want) {
				t.Errorf("no metric kvorum_archive_%s", want)
			}
		}
		d.destroy("a")
		d.mustOpen("a", parse("--restore-archive", dir, "--restore-to",
			before.Format(time.RFC3339)))
		d.add("a", 2)
	})
}

func TestRecallOfADiskNeedsLittleMemory(t *testing.T) {
	const size, each = 12 << 20, 1 << 20
	temp := t.TempDir()
	store, err := archive.OpenDirectory(t.TempDir(), false)
	d := disaster{newGroup(t)}
	d.must(err)
	t.Setenv("TMPDIR", temp)
	t.Setenv("TMP", temp)
	set := func(b *host.Batch, command []byte) ([]byte, error) {
		b.Set(command[:16], command)
		return nil, nil
	}
	a := d.mustOpen("a", host.Config{
		State: host.OnDisk(set), Bootstrap: true, Archive: &archive.Config{Store: store},
	})
	for range size / each {
		command := make([]byte, each)
		_, _ = rand.Read(command)
		_, err := a.Propose(within(t), command)
		d.must(err)
	}
	d.must(errors.Join(a.Archive().Wait(within(t), a.Applied()), a.Close()))
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	before, state := heap(), host.OnDisk(set)
	_, err = host.Recall(within(t), store, archive.Point{}, state)
	d.must(err)
	// The database may start with a compaction, which holds buffers until it completes.
	for ctx := within(t); heap()-before > size/2; {
		if ctx.Err() != nil {
			t.Fatalf("a state of %d MiB holds %d MiB of heap", size>>20, (heap()-before)>>20)
		}
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("without Forget, Recall would leave %v (%v)", left, err)
	}
	d.must(state.View(func(r *host.Reader) error {
		read := 0
		for _, value := range r.Scan(nil, nil) {
			read += len(value)
		}
		if read != size {
			t.Errorf("the recalled state has %d bytes, want %d", read, size)
		}
		return nil
	}))
	d.must(state.Forget())
}

func TestRestoredMemberRejectsAnotherBackup(t *testing.T) {
	runDisaster(t, func(t *testing.T, d disaster) {
		store, err := archive.OpenDirectory(t.TempDir(), true)
		d.must(err)
		a := d.mustOpen("a", host.Config{Bootstrap: true, Archive: &archive.Config{Store: store}})
		d.must(a.Archive().Wait(within(t), d.add("a", 1)))
		first := d.backup("a")
		d.add("a", 2)
		second, last := d.backup("a"), a.Applied()
		d.must(a.Archive().Wait(within(t), last))
		d.destroy("a")

		d.mustOpen("a", host.Config{RestoreSnapshot: first})
		d.add("a", 2)
		d.closeMembers("a")
		d.wantError("a", host.Config{RestoreSnapshot: second}, "another backup")
		d.wantError("a", host.Config{RestoreSnapshot: second + ".missing"}, "another backup")
		d.wantError("a", host.Config{RestoreArchive: store}, "another backup")
		d.mustOpen("a", host.Config{RestoreSnapshot: first})
		d.closeMembers("a")
		d.must(os.Rename(second, first))
		d.wantError("a", host.Config{RestoreSnapshot: first}, "another backup")
		d.must(os.Remove(first))
		d.mustOpen("a", host.Config{RestoreSnapshot: first})
		d.add("a", 3)
		d.destroy("a")

		at := host.Config{RestoreArchive: store, RestorePoint: archive.Point{Index: last}}
		for range 2 {
			d.mustOpen("a", at)
			d.closeMembers("a")
		}
		at.RestorePoint.Index--
		d.wantError("a", at, "another backup")
	})
}

func TestNoBootstrapBesideAnArchive(t *testing.T) {
	runDisaster(t, func(t *testing.T, d disaster) {
		store, err := archive.OpenDirectory(t.TempDir(), true)
		d.must(err)
		cfg := host.Config{Bootstrap: true, Archive: &archive.Config{Store: store}}
		for n := range 2 { // a restart with data is harmless
			a := d.mustOpen("a", cfg)
			d.add("a", n+1)
			d.must(a.Archive().Wait(within(t), a.Applied()))
			d.closeMembers("a")
		}
		d.network.Wipe("a")
		d.wantError("a", cfg, "has the backup of an earlier group")

		var refused <-chan string
		cfg.Bootstrap, cfg.BootstrapExpect, cfg.Join = false, 1, []string{"a:1"}
		cfg.State = d.state("a")
		cfg.Logger, refused = watchLog("has the backup of an earlier group")
		founder := openMember(t, d.network.Config("a", cfg))
		awaitRecord(t, refused)
		if len(founder.Members()) > 0 {
			t.Error("a founder has started an empty group")
		}
	})
}
