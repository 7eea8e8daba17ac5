package raftlog

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// step is one operation of a script: an append, a truncation or a reopen.
type step struct {
	batch    Batch
	truncate group.Index
	reopen   bool
}

// crashScript rotates, truncates, reuses segments, overwrites, restarts at snapshots and
// reopens.
func crashScript() []step {
	return []step{
		{batch: Batch{HardState: testHardState(2, 1, 1), Entries: testEntries(2, 4,
			2), Sync: true}},
		{batch: Batch{Entries: testEntries(5, 20, 2), Sync: true}},
		{
			batch: Batch{
				HardState: testHardState(3, 0, 10), Entries: testEntries(15, 30, 3), Sync: true,
			},
		},
		{truncate: 20},
		{batch: Batch{Entries: testEntries(31, 60, 3), Sync: true}},
		{reopen: true},
		{truncate: 55},
		{batch: Batch{Entries: testEntries(61, 62, 3), Sync: false}},
		{
			batch: Batch{
				HardState: testHardState(4, 2, 40), Entries: testEntries(58, 75, 4), Sync: true,
			},
		},
		{
			batch: Batch{
				HardState: testHardState(5, 2, 80), Snapshot: &Snapshot{Index: 80, Term: 5},
				Entries: testEntries(81, 95, 5), Sync: true,
			},
		},
		{truncate: 90},
		{batch: Batch{Snapshot: &Snapshot{Index: 92, Term: 5}, Sync: true}},
		{reopen: true},
		{batch: Batch{Entries: testEntries(96, 140, 5), Sync: true}},
	}
}

// scriptRun executes a script and tracks the states that a crash may leave.
type scriptRun struct {
	opts  Options
	log   *Log
	model *model
	boot  uint64
	// allowed lists the states that Open may recover after a crash. The first is the acknowledged
	// one.
	allowed []string
}

func (r *scriptRun) run(t *testing.T, steps []step) {
	l := mustCreate(t, r.opts, Snapshot{Index: 1, Term: 1})
	r.log, r.model, r.boot = l, newModel(Snapshot{Index: 1, Term: 1}), 1
	r.allowed = []string{r.model.opened().String()}
	for _, s := range steps {
		r.step(t, s)
	}
	mustClose(t, r.log)
}

func (r *scriptRun) step(t *testing.T, s step) {
	switch {
	case s.reopen:
		mustClose(t, r.log)
		r.log = mustOpen(t, r.opts)
		r.model = r.model.opened()
		r.boot = r.log.Boot()
		r.allowed = []string{r.model.opened().String()}
	case s.truncate > 0:
		before := r.allowed
		term, _ := r.model.term(uint64(s.truncate) - 1)
		r.model.raise(entryID{uint64(s.truncate) - 1, term})
		r.allowed = append(before, r.model.opened().String())
		if err := r.log.TruncateBelow(s.truncate); err != nil {
			t.Fatal(err)
		}
	default:
		for _, m := range r.model.steps(s.batch) {
			r.allowed = append(r.allowed, m.opened().String())
		}
		mustAppend(t, r.log, s.batch)
		mustPrepare(t, r.log)
		if s.batch.Sync {
			r.allowed = r.allowed[len(r.allowed)-1:]
		}
	}
	got, err := describe(r.log)
	if err != nil {
		t.Fatal(err)
	}
	if want := r.model.String(); got != want {
		t.Fatalf("log is\n%s\nwant\n%s", got, want)
	}
}

// checkRecovered opens a crashed log and checks that its state is allowed. It then appends, crashes
// again, and checks that nothing was lost.
func (r *scriptRun) checkRecovered(t *testing.T, fs *vfs.MemFS, name string) {
	t.Helper()
	opts := r.opts
	opts.FS = fs
	if exists, err := Exists(fs, opts.Dir); err != nil || !exists {
		if r.log != nil || err != nil {
			t.Fatalf("%s: the log is gone: %v", name, err)
		}
		mustClose(t, mustCreate(t, opts, Snapshot{Index: 1, Term: 1}))
		return
	}
	l, err := Open(opts)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	if r.log == nil {
		mustClose(t, l)
		return
	}
	got, err := describe(l)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	if !slices.Contains(r.allowed, got) {
		t.Fatalf("%s: recovered\n%s\nacknowledged\n%s\n(%d states allowed)", name, got,
			r.allowed[0], len(r.allowed))
	}
	if l.Boot() <= r.boot {
		t.Fatalf("%s: boot %d after %d", name, l.Boot(), r.boot)
	}
	last, _ := l.LastIndex()
	mustAppend(t, l, Batch{Entries: testEntries(last+1, last+9, 9), Sync: true})
	want, _ := describe(l)
	boot := l.Boot()
	crashed := *r
	crashed.opts.FS = fs.CrashClone(vfs.CrashCloneCfg{})
	l = mustOpen(t, crashed.opts)
	if got, err := describe(l); got != want || err != nil || l.Boot() <= boot {
		t.Fatalf("%s: after a second crash boot %d\n%s (%v)\nwant\n%s", name, l.Boot(), got, err,
			want)
	}
	mustClose(t, l)
}

// readAll returns a file's bytes.
func readAll(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// writeAll durably replaces a file.
func writeAll(t testing.TB, fs vfs.FS, path string, b []byte) {
	t.Helper()
	f, err := fs.Create(path, diskCategory)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(slices.Clone(b)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close(), disk.SyncDir(fs, fs.PathDir(path))); err != nil {
		t.Fatal(err)
	}
}

// crashes returns file systems that power loss could leave: with none, all or half of the unsynced
// data, and with writes torn after a prefix or missing random sectors.
func crashes(t *testing.T, mem *vfs.MemFS, dir string, rng *rand.Rand) []*vfs.MemFS {
	none := func() *vfs.MemFS { return mem.CrashClone(vfs.CrashCloneCfg{}) }
	out := []*vfs.MemFS{
		none(), mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng}),
	}
	for range 2 {
		out = append(out, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng}))
	}
	seqs, err := listSegments(out[0], dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range seqs {
		path := file.path
		if _, err := mem.Stat(path); err != nil {
			continue
		}
		synced, now := readAll(t, out[0], path), readAll(t, mem, path)
		if len(synced) != len(now) || slices.Equal(synced, now) {
			continue
		}
		from, to := diffRange(synced, now)
		for range 4 {
			fs := none()
			cut := from + rng.IntN(to-from+1)
			writeAll(t, fs, path, append(slices.Clone(now[:cut]), synced[cut:]...))
			out = append(out, fs)
		}
		for _, sector := range []int{8, 16, 64, 128} {
			fs := none()
			b := slices.Clone(synced)
			for at := 0; at < len(b); at += sector {
				if end := min(at+sector, len(b)); rng.IntN(2) == 0 {
					copy(b[at:end], now[at:end])
				}
			}
			writeAll(t, fs, path, b)
			out = append(out, fs)
		}
	}
	return out
}

func diffRange(a, b []byte) (from, to int) {
	from = -1
	for i := range a {
		if a[i] != b[i] {
			if from < 0 {
				from = i
			}
			to = i + 1
		}
	}
	return from, to
}

// TestCrashAtEveryFileOperation cuts the power before each mutating file operation of a script, and
// after the last.
func TestCrashAtEveryFileOperation(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { crashAtEveryOperation(t, seed) })
	}
}

func crashAtEveryOperation(t *testing.T, seed uint64) {
	mem := vfs.NewCrashableMem()
	rng := rand.New(rand.NewPCG(seed, 1))
	r := &scriptRun{}
	ops, cases := 0, 0
	inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsRead || op.Kind == errorfs.OpFileReadAt ||
			op.Kind == errorfs.OpFileClose {
			return nil
		}
		ops++
		for i, fs := range crashes(t, mem, r.opts.Dir, rng) {
			cases++
			r.checkRecovered(t, fs,
				fmt.Sprintf("operation %d (%v %s at %d) crash %d", ops, op.Kind, op.Path, op.Offset,
					i))
		}
		return nil
	})
	r.opts = testOptions(errorfs.Wrap(mem, inject))
	r.run(t, crashScript())
	r.checkRecovered(t, mem.CrashClone(vfs.CrashCloneCfg{}), "after the end")
	if ops < 100 || cases < 500 {
		t.Fatalf("only %d operations and %d crashes", ops, cases)
	}
}

// TestCrashDuringOpen cuts the power before each file operation of an Open that must repair a torn
// tail, finish a truncation and remove leftover files.
func TestCrashDuringOpen(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 7))
	base := vfs.NewCrashableMem()
	r := &scriptRun{opts: testOptions(base)}
	stop := errors.New("stop")
	removals := 0
	r.opts.FS = errorfs.Wrap(base, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpRename && r.log != nil && r.model.floor.index == 99 {
			removals++
			if removals > 1 {
				return stop
			}
		}
		return nil
	}))
	l := mustCreate(t, r.opts, Snapshot{Index: 1, Term: 1})
	r.log, r.model, r.boot = l, newModel(Snapshot{Index: 1, Term: 1}), 1
	r.step(t, step{
		batch: Batch{HardState: testHardState(2, 1, 1), Entries: testEntries(2, 120,
			2), Sync: true},
	})
	r.model.raise(entryID{99, 2})
	if err := l.TruncateBelow(100); !errors.Is(err, stop) {
		t.Fatal(err)
	}
	r.allowed = []string{r.model.opened().String()}
	writeAll(t, base, "log/next.tmp", []byte("unfinished"))
	torn := base.CrashClone(vfs.CrashCloneCfg{})
	cur := torn.PathJoin("log", segmentName(l.current().seq))
	b := readAll(t, torn, cur)
	copy(b[l.current().usedBytes+64:], "what a torn write left, in the middle of nowhere")
	writeAll(t, torn, cur, b)

	ops := 0
	opts := r.opts
	opts.FS = errorfs.Wrap(torn, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			ops++
			for i, fs := range crashes(t, torn, "log", rng) {
				r.checkRecovered(t, fs,
					fmt.Sprintf("operation %d (%v %s) crash %d", ops, op.Kind, op.Path, i))
			}
		}
		return nil
	}))
	l = mustOpen(t, opts)
	if got, err := describe(l); got != r.allowed[0] || err != nil {
		t.Fatalf("recovered %s, %v", got, err)
	}
	if names, _ := torn.List("log"); ops < 8 || slices.Contains(names, "next.tmp") ||
		len(names) != len(l.segments)+len(l.free) {
		t.Fatalf("%d operations left %v", ops, names)
	}
	mustClose(t, l)
}

// TestWriteErrorsAreLatched fails each mutating file operation of a script once. All later
// appends must fail although the disk has recovered, and Open must find everything that was
// acknowledged.
func TestWriteErrorsAreLatched(t *testing.T) {
	for n := 1; ; n++ {
		if done := failAt(t, n); done {
			if n < 50 {
				t.Fatalf("the script has only %d operations", n)
			}
			return
		}
	}
}

func failAt(t *testing.T, n int) (done bool) {
	mem := vfs.NewCrashableMem()
	count, armed := 0, false
	r := &scriptRun{}
	r.opts = testOptions(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileReadAt &&
			op.Kind != errorfs.OpFileClose {
			count++
			if count == n {
				return errorfs.ErrInjected
			}
		}
		return nil
	})))
	r.log, r.model, r.boot = mustCreate(t, r.opts, Snapshot{Index: 1, Term: 1}), newModel(Snapshot{
		Index: 1, Term: 1,
	}), 1
	r.allowed = []string{r.model.opened().String()}
	armed = true
	for _, s := range crashScript() {
		if s.reopen {
			continue
		}
		var err error
		before := r.model.String()
		if s.truncate > 0 {
			term, _ := r.model.term(uint64(s.truncate) - 1)
			r.model.raise(entryID{uint64(s.truncate) - 1, term})
			r.allowed = append(r.allowed, r.model.opened().String())
			err = r.log.TruncateBelow(s.truncate)
		} else {
			for _, m := range r.model.steps(s.batch) {
				r.allowed = append(r.allowed, m.opened().String())
			}
			err = r.log.Append(s.batch)
		}
		if err == nil {
			if s.batch.Sync {
				r.allowed = r.allowed[len(r.allowed)-1:]
			}
			before = r.model.String()
			if err = r.log.Prepare(); err == nil {
				continue
			}
		}
		if !errors.Is(err, ErrBroken) || !errors.Is(err, errorfs.ErrInjected) {
			t.Fatalf("failure %d: %v", n, err)
		}
		armed = false
		if got, err := describe(r.log); (got != before && s.truncate == 0) || err != nil {
			t.Fatalf("failure %d: readers see unsynced data (%v):\n%s", n, err, got)
		}
		if err := r.log.Append(Batch{Sync: true}); !errors.Is(err, ErrBroken) {
			t.Fatalf("append after failure %d: %v", n, err)
		}
		if err := r.log.TruncateBelow(1); !errors.Is(err, ErrBroken) {
			t.Fatalf("truncate after failure %d: %v", n, err)
		}
		if err := r.log.Close(); !errors.Is(err, ErrBroken) {
			t.Fatalf("close after failure %d: %v", n, err)
		}
		r.checkRecovered(t, mem.CrashClone(vfs.CrashCloneCfg{}),
			fmt.Sprintf("failure %d, power cut", n))
		r.checkRecovered(t, mem, fmt.Sprintf("failure %d, process restart", n))
		return false
	}
	armed = false
	mustClose(t, r.log)
	return true
}

// TestFreeFileThatIsASegment simulates a crash that persisted only the second of two renames, so
// that a free file is a link to a live segment. The log must not recycle it.
func TestFreeFileThatIsASegment(t *testing.T) {
	fs := vfs.NewMem()
	l := mustCreate(t, testOptions(fs), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 100, 1), Sync: true})
	if len(l.segments) < 2 {
		t.Fatalf("%d segments", len(l.segments))
	}
	mustClose(t, l)
	if err := fs.Link("log/"+segmentName(l.segments[0].seq), "log/0000000000000000"+
		freeSuffix); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, testOptions(fs))
	mustAppend(t, l, Batch{Entries: testEntries(101, 300, 1), Sync: true})
	wantEntries(t, l, 1, 300, termIs(1))
	mustClose(t, l)
	l = mustOpen(t, testOptions(fs))
	wantEntries(t, l, 1, 300, termIs(1))
	mustClose(t, l)
}
