package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// TestStateIsAPrefixAfterACrash simulates power loss at many points of a workload whose batches
// range from small to larger than a memtable. The recovered store, including the member table, must
// reflect exactly the entries up to its applied index.
func TestStateIsAPrefixAfterACrash(t *testing.T) {
	for seed := range min(scale(4), testrun.Size[uint64](2, 4)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			mem := vfs.NewCrashableMem()
			opts := testOptions(mem)
			opts.SummaryBytes, opts.verify = 64<<10, seed%2 == 0
			opts.IndexBytes = 2000
			s := mustCreate(t, opts)
			defer mustClose(t, s)
			want := map[group.Index]string{1: dump(t, s)}
			if seed != 1 { // write summaries and the disk index
				mustApply(t, s, upgradeTo(s, level.Summaries))
				want[s.Position().Index] = dump(t, s)
			}
			places := make(map[group.Index]bool)
			for range 60 {
				crashStep(t, s, rng)
				want[s.Position().Index] = dump(t, s)
				durable := s.DurableIndex()
				for i, fs := range faultfs.Leftovers(mem, rng, 1) {
					opts.FS = fs
					c := mustOpen(t, opts)
					at := c.Position().Index
					places[at] = true
					if got := dump(t, c); got != want[at] || at < durable {
						t.Fatalf("crash %d after entry %d (durable %d) left\n%s\nwant\n%s", i,
							s.Position().Index, durable, got, want[at])
					}
					mustClose(t, c)
				}
			}
			if len(places) < 5 {
				t.Errorf("crashes left only %d different states", len(places))
			}
		})
	}
}

func crashStep(t *testing.T, s *Store, rng *rand.Rand) {
	var reqs []any
	for range rng.IntN(5) {
		key := scriptKeys[rng.IntN(len(scriptKeys))]
		switch rng.IntN(6) {
		case 0:
			reqs = append(reqs, del(key))
		case 1:
			reqs = append(reqs, compact(max(1, s.Revision()-4)))
		case 2:
			reqs = append(reqs, put(key, strings.Repeat("z", rng.IntN(200<<10))))
		default:
			reqs = append(reqs, put(key, fmt.Sprint(rng.IntN(1000))))
		}
	}
	if s.Revision()-s.CompactRevision() > 8 { // keeps the comparison short
		reqs = append(reqs, compact(s.Revision()-2))
	}
	e := group.Entry{Commands: commands(t, reqs...)}
	if rng.IntN(8) == 0 {
		id := group.MemberID(10 + rng.IntN(5))
		e = group.Entry{Config: &group.ConfigChange{
			Before: s.Position().Config,
			Config: group.Configuration{
				Voters: []group.MemberID{1, 2, 3}, Learners: []group.MemberID{id},
			},
			Change: group.Reconfiguration{
				Context: EncodeMemberChange(MemberChange{
					New: []Member{{ID: id, Name: fmt.Sprint("learner ", rng.IntN(9))}},
				}),
			},
		}}
	}
	applyEntry(t, s, e)
	if rng.IntN(6) == 0 {
		mustFlush(t, s)
		if got := s.DurableIndex(); got != s.Position().Index {
			t.Fatalf("durable index %d after a flush at %d", got, s.Position().Index)
		}
	}
}

func newCutter(t *testing.T, halves int) *faultfs.Cutter {
	c := faultfs.NewCutter(halves)
	c.SkipRepeats = true
	t.Cleanup(func() { c.Set(nil) })
	return c
}

// TestCrashAtEachOperation simulates power loss before each file operation of a workload, and
// sometimes again before each operation of the recovery. The recovered store must reflect exactly
// the entries up to its applied index.
func TestCrashAtEachOperation(t *testing.T) {
	want := make(map[group.Index]string)
	var durable group.Index
	script := func(s *Store, after func()) {
		rng := rand.New(rand.NewPCG(5, 1))
		after()
		for i := range scale(40) {
			if i == 3 { // write summaries and the disk index from here on
				mustApply(t, s, upgradeTo(s, level.Summaries))
				after()
			}
			crashStep(t, s, rng)
			after()
		}
		mustClose(t, s)
	}
	plain := mustCreate(t, testOptions(vfs.NewMem()))
	script(plain, func() { want[plain.Position().Index] = dump(t, plain) })

	verify := func(fs vfs.FS, name string) {
		opts := testOptions(fs)
		opts.verify = true
		r, err := Open(opts)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		at := r.Position().Index
		if got := dump(t, r); got != want[at] || at < durable {
			t.Fatalf("%s (durable %d) left\n%s\nwant\n%s", name, durable, got, want[at])
		}
		mustClose(t, r)
	}
	c := newCutter(t, 1)
	opts := testOptions(c.FS())
	opts.SummaryBytes, opts.IndexBytes = 64<<10, 2000
	s := mustCreate(t, opts)
	// The interval shrinks with the workload, whose short form has fewer than 32 operations.
	twice := c.SetTwice(int(scale(32)), verify)
	script(s, func() {
		now := s.DurableIndex()
		c.Between(func() { durable = now })
	})
	if c.Ops < 10 || *twice < 10 {
		t.Errorf("only %d operations and %d interrupted recoveries", c.Ops, *twice)
	}
}

// TestCrashAfterAStart covers power loss just after Open, when Pebble creates a new manifest and
// a marker file that names it. Either of the two new directory entries can be lost.
func TestCrashAfterAStart(t *testing.T) {
	c := newCutter(t, testrun.Size(6, 16))
	mustClose(t, mustCreate(t, testOptions(c.Mem)))
	c.Set(func(fs *vfs.MemFS, name string) {
		s, err := Open(testOptions(fs))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			return
		}
		mustClose(t, s)
	})
	s := mustOpen(t, testOptions(c.FS()))
	mustApply(t, s, put("a", "1"))
	mustFlush(t, s)
	mustClose(t, s)
	if c.Ops < 10 {
		t.Errorf("only %d operations", c.Ops)
	}
}

// TestCrashInCreate simulates power loss before each file operation of Create. Afterwards, either
// the database is complete or Create can be called again.
func TestCrashInCreate(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	want := dump(t, s)
	mustClose(t, s)
	c := newCutter(t, testrun.Size(2, 8))
	c.Set(func(fs *vfs.MemFS, name string) {
		opts := testOptions(fs)
		exists, err := Exists(fs, opts.Dir)
		if err == nil && !exists {
			err = Create(opts, testPosition, testMembers)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		s, err := Open(opts)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := dump(t, s); got != want {
			t.Fatalf("%s: state is\n%s", name, got)
		}
		mustClose(t, s)
	})
	if err := Create(testOptions(c.FS()), testPosition, testMembers); err != nil {
		t.Fatal(err)
	}
	c.Cut("the end")
	c.Set(nil)
	if c.Ops < 20 {
		t.Errorf("only %d operations", c.Ops)
	}
	if err := Create(testOptions(c.Mem), testPosition, testMembers); err == nil {
		t.Error("Create replaced an existing database")
	}
}

// TestCrashInStageAndInstall simulates power loss before each file operation while a snapshot is
// staged and installed, and sometimes again during the recovery. The recovered store must be either
// the old or the new one, and a staged snapshot must still be installable.
func TestCrashInStageAndInstall(t *testing.T) {
	source := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, source)
	mustApply(t, source, put("a", "1"), put("b", "\x00"), del("a"), put("new", "state"), compact(3))
	newDump := dump(t, source)
	pos, stream := viewBytes(t, source)

	c := newCutter(t, testrun.Size(2, 8))
	s := mustCreate(t, testOptions(c.FS()))
	mustApply(t, s, put("old", "state"))
	mustFlush(t, s)
	oldPos, oldDump := s.Position(), dump(t, s)

	staged, installed := false, false
	seen := map[group.Index]*atomic.Int64{oldPos.Index: {}, pos.Index: {}}
	verify := func(fs vfs.FS, name string) {
		opts := testOptions(fs)
		r := mustOpen(t, opts)
		at := r.Position().Index
		switch got := dump(t, r); {
		case at == oldPos.Index && got == oldDump && !installed:
		case at == pos.Index && got == newDump && staged:
		default:
			t.Fatalf("%s: staged %v, installed %v, found\n%s", name, staged, installed, got)
		}
		seen[at].Add(1)
		if staged && at != pos.Index {
			if err := r.Install(pos); err != nil {
				t.Fatalf("%s: install again: %v", name, err)
			}
			if got := dump(t, r); got != newDump {
				t.Fatalf("%s: installed\n%s", name, got)
			}
		}
		mustClose(t, r)
		r = mustOpen(t, opts)
		if staged && r.Position().Index != pos.Index {
			t.Fatalf("%s: back at %d", name, r.Position().Index)
		}
		names, _ := fs.List(opts.Dir)
		if kept := strings.Count(strings.Join(names, " "), dbPrefix); kept > 2 ||
			(installed && kept > 1) {
			t.Fatalf("%s: leftovers in %q", name, names)
		}
		mustClose(t, r)
	}
	twice := c.SetTwice(testrun.Size(11, 5), verify)
	if err := s.Stage(pos, strings.NewReader(string(stream))); err != nil {
		t.Fatal(err)
	}
	c.Between(func() { staged = true })
	if err := s.Install(pos); err != nil {
		t.Fatal(err)
	}
	c.Between(func() { installed = true })
	c.Cut("the end")
	c.Set(nil)
	if got := dump(t, s); got != newDump {
		t.Errorf("installed\n%s", got)
	}
	old, fresh := seen[oldPos.Index].Load(), seen[pos.Index].Load()
	if old < 20 || fresh < 4 || *twice < 100 {
		t.Errorf("crashes recovered the old state %d times and the new one %d times; %d were "+
			"crashes during recovery",
			old, fresh, *twice)
	}
	mustApply(t, s, put("goes", "on"))
	mustClose(t, s)
}

// TestStageAndInstallAfterErrors fails, one at a time, each file operation of Stage and Install
// that is outside a Pebble database, where errors are fatal. The store must be either the old or
// the new one, and a retry must succeed after reopening.
func TestStageAndInstallAfterErrors(t *testing.T) {
	source := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, source)
	mustApply(t, source, put("new", "state"))
	newDump := dump(t, source)
	pos, stream := viewBytes(t, source)
	for n := 1; ; n++ {
		count, armed := 0, false
		mem := vfs.NewMem()
		var mu sync.Mutex
		opts := testOptions(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if armed && op.Kind.ReadOrWrite() == errorfs.OpIsWrite &&
				!strings.Contains(op.Path, dbPrefix) {
				count++
				if count == n {
					return errorfs.ErrInjected
				}
			}
			return nil
		})))
		s := mustCreate(t, opts)
		oldDump := dump(t, s)
		arm := func(on bool) { mu.Lock(); armed = on; mu.Unlock() }
		arm(true)
		err := stageAndInstall(s, pos, stream)
		arm(false)
		if count < n {
			if err != nil || n < 8 {
				t.Fatalf("%v after %d operations", err, count)
			}
			mustClose(t, s)
			return
		}
		if got := dump(t, s); got != oldDump && got != newDump {
			t.Fatalf("operation %d failed (%v) and left\n%s", n, err, got)
		}
		mustClose(t, s)
		s = mustOpen(t, testOptions(mem))
		if s.Position().Index != pos.Index {
			if err := stageAndInstall(s, pos, stream); err != nil {
				t.Fatalf("after operation %d failed: %v", n, err)
			}
		}
		if got := dump(t, s); got != newDump {
			t.Fatalf("after operation %d failed:\n%s", n, got)
		}
		mustClose(t, s)
	}
}

func stageAndInstall(s *Store, pos group.Position, stream []byte) error {
	return errors.Join(s.Stage(pos, strings.NewReader(string(stream))), s.Install(pos))
}

// TestCorruptFiles flips a bit in, or truncates, each database file at many offsets. The store must
// either fail with an error that names the location, or have the exact content of its latest or an
// earlier position.
func TestCorruptFiles(t *testing.T) {
	mem := vfs.NewMem()
	opts := testOptions(mem)
	s := mustCreate(t, opts)
	sound := map[group.Index]string{1: dump(t, s)}
	for i := range 12 {
		mustApply(t, s, put(fmt.Sprint("key ", i), strings.Repeat(fmt.Sprint(i), 50)),
			del(fmt.Sprint("key ", i-2)))
		sound[s.Position().Index] = dump(t, s)
		if i%4 == 3 {
			mustFlush(t, s)
		}
	}
	mustClose(t, s)
	rejected, found := 0, 0
	for _, path := range allFiles(t, mem, testDir) {
		b := readFile(t, mem, path)
		for at := 0; at < len(b); at += 1 + len(b)/testrun.Size(30, 80) {
			for _, cut := range []bool{false, true} {
				damaged := append([]byte(nil), b...)
				if cut {
					damaged = damaged[:at]
				} else {
					damaged[at] ^= 0x10
				}
				copyFS := cloneFS(t, mem)
				writeFile(t, copyFS, path, damaged)
				name := fmt.Sprintf("%s at %d, cut %v", path, at, cut)
				if openDamaged(t, copyFS, name, sound) {
					found++
				} else {
					rejected++
				}
			}
		}
	}
	if rejected < 100 || found < 10 {
		t.Errorf("%d rejected, %d opened intact", rejected, found)
	}
}

func openDamaged(t *testing.T, fs vfs.FS, name string, sound map[group.Index]string) (opened bool) {
	defer func() {
		if p := recover(); p != nil {
			t.Errorf("%s: panic: %v", name, p)
		}
	}()
	opts := testOptions(fs)
	var fatal atomic.Bool
	// Pebble also reads its files in the background.
	opts.Fatal = func(error) { fatal.Store(true) }
	s, err := Open(opts)
	if err != nil {
		if !strings.Contains(err.Error(), testDir) {
			t.Errorf("%s: the error does not name the directory: %v", name, err)
		}
		return false
	}
	defer mustClose(t, s)
	got, err := tryDump(s)
	if err != nil {
		if !fatal.Load() {
			t.Errorf("%s: %v, but Fatal was not called", name, err)
		}
		return false
	}
	if got != sound[s.Position().Index] {
		t.Errorf("%s: found\n%s", name, got)
	}
	return true
}

// allFiles returns the paths of all files below a directory.
// allFiles lists the files below dir. Pebble deletes obsolete files in the background, even in a
// deterministic store, so those of an open store may no longer exist when the caller uses them.
func allFiles(t *testing.T, fs vfs.FS, dir string) []string {
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		switch info, err := fs.Stat(path); {
		case errors.Is(err, os.ErrNotExist):
		case err != nil:
			t.Fatal(err)
		case info.IsDir():
			out = append(out, allFiles(t, fs, path)...)
		default:
			out = append(out, path)
		}
	}
	return out
}

func cloneFS(t *testing.T, from vfs.FS) vfs.FS {
	to := vfs.NewMem()
	if ok, err := vfs.Clone(from, to, testDir, testDir); err != nil || !ok {
		t.Fatal(err)
	}
	return to
}
