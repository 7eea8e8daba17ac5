package raftlog

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/kvorum/kvorum/replica/group"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// TestNamesAreDurable checks that each rename and removal is followed by a sync of the
// directory before anything else is written.
func TestNamesAreDurable(t *testing.T) {
	pending := ""
	seen := 0
	check := errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpRename, errorfs.OpRemove, errorfs.OpMkdirAll:
			// Recycling a free file and removing a leftover need no sync, because recovery ignores
			// both.
			if leftover := op.Kind == errorfs.OpRemove &&
				strings.HasSuffix(op.Path, tempSuffix); !leftover &&
				!strings.HasSuffix(op.Path, freeSuffix) {
				if pending != "" {
					t.Errorf("%v %s before the directory was synced for %s", op.Kind, op.Path,
						pending)
				}
				pending = op.Path
				seen++
			}
		case errorfs.OpFileSync:
			if op.Path == "log" || op.Path == "." {
				pending = ""
			}
		case errorfs.OpFileWriteAt:
			if pending != "" {
				t.Errorf("write to %s before the directory was synced for %s", op.Path, pending)
			}
		}
		return nil
	})
	r := &scriptRun{opts: testOptions(errorfs.Wrap(vfs.NewMem(), check))}
	r.run(t, crashScript())
	if seen < 10 {
		t.Fatalf("only %d changes of names", seen)
	}
}

// TestOverwriteBelowTheSnapshot overwrites entries at and below a snapshot record. The
// overwritten entries must not reappear, regardless of the segment in which replay starts.
func TestOverwriteBelowTheSnapshot(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustCreate(t, testOptions(fs), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 40, 1), Sync: true})
	mustAppend(t, l, Batch{Snapshot: &Snapshot{Index: 20, Term: 1}, Sync: true})
	mustAppend(t, l, Batch{Entries: testEntries(15, 25, 2), Sync: true})
	wantEntries(t, l, 21, 25, termIs(2))
	mustAppend(t, l, Batch{Entries: testEntries(18, 18, 3), Sync: true})
	wantEntries(t, l, 21, 20, nil)
	mustAppend(t, l, Batch{Entries: testEntries(21, 30, 3), Sync: true})
	reopen := func() {
		t.Helper()
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		l = mustOpen(t, testOptions(fs))
	}
	reopen()
	wantEntries(t, l, 21, 30, termIs(3))
	if err := l.TruncateBelow(29); err != nil {
		t.Fatal(err)
	}
	if l.segments[0].seq == 1 {
		t.Fatal("the replay still starts at the first segment")
	}
	reopen()
	wantEntries(t, l, 29, 30, termIs(3))
	// A conflicting snapshot takes effect at its position in the log: earlier entries are dropped,
	// and later ones are kept.
	mustAppend(t, l, Batch{Snapshot: &Snapshot{Index: 29, Term: 4}, Sync: true})
	wantEntries(t, l, 30, 29, nil)
	mustAppend(t, l, Batch{Entries: testEntries(30, 33, 4), Sync: true})
	reopen()
	wantEntries(t, l, 30, 33, termIs(4))
}

// TestBatchSeesEarlierBatchesOfItsAppend appends every pair of a few batches at once, followed by
// an entry that needs a new segment. A snapshot keeps the entries above it only if it matches the
// log as the first batch leaves it, and the new segment's checkpoint must agree.
func TestBatchSeesEarlierBatchesOfItsAppend(t *testing.T) {
	batches := []Batch{
		{Entries: testEntries(4, 4, 2)}, {Entries: testEntries(3, 5, 2)},
		{Entries: testEntries(5, 7, 1)},
	}
	for _, s := range []Snapshot{{4, 1}, {4, 2}, {5, 1}, {5, 2}, {8, 2}} {
		batches = append(batches, Batch{Snapshot: &s})
	}
	for i := range len(batches) * len(batches) {
		a, b := batches[i/len(batches)], batches[i%len(batches)]
		if a.Snapshot != nil && b.Snapshot != nil && b.Snapshot.Index < a.Snapshot.Index {
			continue // rejected
		}
		opts, initial := testOptions(vfs.NewMem()), Batch{Entries: testEntries(1, 6, 1)}
		l, m := mustCreate(t, opts, Snapshot{}), newModel(Snapshot{})
		mustAppend(t, l, initial)
		for _, batch := range []Batch{initial, a, b} {
			m.steps(batch)
		}
		data := strings.Repeat("x", 2000)
		large := Batch{Entries: []*raftpb.Entry{testEntry(m.last()+1, 2, data)}}
		m.steps(large)
		mustAppend(t, l, a, b, large)
		mustClose(t, l)
		if got, err := describe(mustOpen(t, opts)); got != m.String() || err != nil {
			t.Errorf("%v, then %v: %v\n%.200s\nwant\n%.200s", a, b, err, got, m)
		}
	}
}

// TestMarkFollowsOnlyASync checks when the log claims that its last write is durable.
func TestMarkFollowsOnlyASync(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustCreate(t, testOptions(fs), Snapshot{})
	wantLast := func(fs vfs.FS, want string) {
		t.Helper()
		var last Record
		err := Inspect(fs, "log", func(r Record) error { last = r; return nil })
		if err != nil || last.Type != want {
			t.Errorf("the last record is a %s, want a %s: %v", last.Type, want, err)
		}
	}
	for _, step := range []struct {
		sync bool
		want string
	}{{true, "mark"}, {false, "hardstate"}} {
		mustAppend(t, l, Batch{HardState: testHardState(1, 1, 0), Sync: true})
		mustAppend(t, l, Batch{HardState: testHardState(2, 1, 0), Sync: step.sync})
		if err := l.Mark(); err != nil {
			t.Fatal(err)
		}
		wantLast(fs, step.want)
	}
	mustClose(t, l)
	wantLast(fs.CrashClone(vfs.CrashCloneCfg{}), "mark")
}

// TestOpenRewritesTheUnsyncedTail checks the defense against pages that a failed sync left clean.
func TestOpenRewritesTheUnsyncedTail(t *testing.T) {
	fs := vfs.NewMem()
	l := mustCreate(t, testOptions(fs), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 2, 1)})
	var offsets []int64
	mustOpen(t, testOptions(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWriteAt {
			offsets = append(offsets, op.Offset)
		}
		return nil
	}))))
	if first := int64(l.table.locs[0].offset); len(offsets) == 0 || offsets[0] != first {
		t.Errorf("wrote at %v, want a write at %d first", offsets, first)
	}
}

func TestBootNumbers(t *testing.T) {
	joined := JoinBoot(time.Unix(1, 0))
	for _, c := range []struct{ boot, first, starts uint64 }{
		{1, 1, 1}, {7, 1, 7}, {joined, joined, 1}, {joined + 6, joined, 7},
	} {
		if first, starts := FirstBoot(c.boot), Starts(c.boot); first != c.first ||
			starts != c.starts {
			t.Errorf("boot %d: first boot %d, %d starts", c.boot, first, starts)
		}
	}
}

// TestTermAndVoteAreOneRecord tears a hard state write at every byte. Term and vote must be both
// old or both new.
func TestTermAndVoteAreOneRecord(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustCreate(t, testOptions(fs), Snapshot{})
	mustAppend(t, l, Batch{HardState: testHardState(300, 7, 0), Sync: true})
	from, path := l.current().usedBytes, l.current().path
	mustAppend(t, l, Batch{HardState: testHardState(301, 900, 0)})
	now := readAll(t, fs, path)
	both := map[string]int{}
	for cut := from; cut <= l.current().usedBytes; cut++ {
		c := fs.CrashClone(vfs.CrashCloneCfg{})
		b := readAll(t, c, path)
		copy(b[:cut], now[:cut])
		writeAll(t, c, path, b)
		o := mustOpen(t, testOptions(c))
		both[fmt.Sprint(o.HardState().GetTerm(), o.HardState().GetVote())]++
		mustClose(t, o)
	}
	if len(both) != 2 || both["300 7"] == 0 || both["301 900"] == 0 {
		t.Fatalf("term and vote after a torn write: %v", both)
	}
}

// TestCommitBeyondATornBatch checks that Open clamps a commit index whose entries were lost.
func TestCommitBeyondATornBatch(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := mustCreate(t, testOptions(fs), Snapshot{Index: 1, Term: 1})
	mustAppend(t, l, Batch{HardState: testHardState(1, 1, 9), Sync: true})
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	for range 2 {
		l = mustOpen(t, testOptions(fs))
		if c := l.HardState().GetCommit(); c != 1 {
			t.Fatalf("commit is %d, the log ends at 1", c)
		}
	}
}

// TestReadersDuringAppend reads concurrently while the log is appended to, rotated, truncated and
// overwritten. It is meant for the race detector, and also checks that reads are consistent.
func TestReadersDuringAppend(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() { readUntil(t, l, stop) })
	}
	for i := uint64(1); i < 2000; i += 10 {
		mustAppend(t, l, Batch{
			Entries: testEntries(i, i+14, 1), HardState: testHardState(1, 1, i), Sync: true,
		})
		if i%100 == 1 && i > 100 {
			if err := l.TruncateBelow(group.Index(i - 60)); err != nil {
				t.Fatal(err)
			}
		}
	}
	close(stop)
	readers.Wait()
	mustClose(t, l)
	if _, err := l.Entries(1990, 1991, 1); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}

func readUntil(t *testing.T, l *Log, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		first, _ := l.FirstIndex()
		last, _ := l.LastIndex()
		if last < first {
			continue
		}
		entries, err := l.Entries(first, last, 1000)
		if err != nil {
			continue // truncated or overwritten concurrently
		}
		for i, e := range entries {
			if want := fmt.Sprintf("data-%d-1", first+uint64(i)); string(e.GetData()) != want {
				t.Errorf("entry %d is %v, want %s", first+uint64(i), e, want)
			}
		}
		_, _, _ = l.HardState(), l.SizeBytes(), l.Stats()
	}
}

// TestLimits exercises every named limit.
func TestLimits(t *testing.T) {
	fs := vfs.NewMem()
	for _, size := range []int64{
		minSegmentSizeBytes - 8, minSegmentSizeBytes + 1, maxSegmentSizeBytes + 8, -1,
	} {
		opts := testOptions(fs)
		opts.SegmentSizeBytes = size
		if _, err := Create(opts, Snapshot{}); !errors.Is(err, ErrOptions) {
			t.Fatalf("segments of %d bytes: %v", size, err)
		}
	}
	if _, err := Open(testOptions(fs)); !errors.Is(err, ErrNotExist) {
		t.Fatal(err)
	}
	if err := Inspect(fs, "log", nil); !errors.Is(err, ErrNotExist) {
		t.Fatal(err)
	}
	l := mustCreate(t, testOptions(fs), Snapshot{})
	huge := testEntries(1, 1, 1)
	// The slice is never touched, so it uses no physical memory.
	huge[0].Data = make([]byte, maxPayloadBytes-maxEntryHeaderBytes+1)
	if err := l.Append(Batch{Entries: huge}); !errors.Is(err, ErrRefused) {
		t.Fatal(err)
	}
	mustAppend(t, l, Batch{Entries: testEntriesOf(1, strings.Repeat("x", maxKeptBufBytes))})
	if cap(l.buf) > maxKeptBufBytes {
		t.Fatalf("a buffer of %d bytes is kept", cap(l.buf))
	}
	// An entry larger than a segment, and more segments than are kept for reuse.
	mustAppend(t, l, Batch{Entries: testEntriesOf(1, strings.Repeat("x", 5000)), Sync: true})
	mustAppend(t, l, Batch{Entries: testEntries(2, 200, 1), Sync: true})
	if len(l.segments) < 2*maxFreeSegments {
		t.Fatalf("only %d segments", len(l.segments))
	}
	if err := l.TruncateBelow(201); err != nil {
		t.Fatal(err)
	}
	names, _ := fs.List("log")
	if len(l.free) != maxFreeSegments || len(names) != maxFreeSegments+1 || len(l.segments) != 1 {
		t.Fatalf("%d free of %v", len(l.free), names)
	}
	mustClose(t, l)
	l = mustOpen(t, testOptions(fs))
	if names, _ := fs.List("log"); len(l.free) != 0 || len(names) != len(l.segments) {
		t.Fatalf("%d free after Open, and there are %v", len(l.free), names)
	}
	mustAppend(t, l, Batch{Entries: testEntries(201, 300, 1), Sync: true})
	wantEntries(t, l, 201, 300, termIs(1))
	// The end record must fit at every fill level of a segment.
	for n := range 400 {
		last, _ := l.LastIndex()
		mustAppend(t, l, Batch{Entries: testEntriesOf(last+1, strings.Repeat("y", n)), Sync: true})
	}
	mustClose(t, l)
	mustClose(t, mustOpen(t, testOptions(fs)))
}

// TestOneSyncForManyBatches counts syncs and measures them with a fake clock.
func TestOneSyncForManyBatches(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	var now time.Time
	var took []time.Duration
	opts.Now = func() time.Time { now = now.Add(time.Millisecond); return now }
	opts.OnSync = func(d time.Duration) { took = append(took, d) }
	l := mustCreate(t, opts, Snapshot{})
	before := l.Stats()
	mustAppend(t, l, Batch{Entries: testEntries(1, 3, 1), Sync: true},
		Batch{Entries: testEntries(4, 5, 1), Sync: true},
		Batch{HardState: testHardState(1, 1, 1)})
	after := l.Stats()
	if after.Writes-before.Writes != 1 || after.Syncs-before.Syncs != 1 || len(took) != 1 ||
		took[0] != time.Millisecond {
		t.Fatalf("%+v then %+v, %v", before, after, took)
	}
	mustAppend(t, l, Batch{Entries: testEntries(6, 6, 1)}, Batch{})
	mustAppend(t, l)
	if got := l.Stats(); got.Syncs != after.Syncs {
		t.Fatalf("synced without need: %+v", got)
	}
	mustAppend(t, l, Batch{Sync: true})
	if got := l.Stats(); got.Syncs != after.Syncs+1 {
		t.Fatalf("earlier batches were not synced: %+v", got)
	}
}

// TestNextSegmentIsPreallocated fills segments without truncating, and checks that each is ready
// before the previous one is full.
func TestNextSegmentIsPreallocated(t *testing.T) {
	fs := vfs.NewMem()
	opts := testOptions(fs)
	opts.SegmentSizeBytes = 4 << 20
	l := mustCreate(t, opts, Snapshot{})
	data := strings.Repeat("x", 100<<10)
	ready := false
	for i := uint64(1); len(l.segments) < 4; i++ {
		was, n := ready, len(l.segments)
		mustAppend(t, l, Batch{Entries: testEntriesOf(i, data), Sync: true})
		mustPrepare(t, l)
		ready = l.prealloc.ready
		if len(l.segments) > n && !was {
			t.Fatalf("segment %d was not ready", len(l.segments))
		}
	}
	mustAppend(t, l, Batch{
		Entries: testEntriesOf(l.table.last().index+1, strings.Repeat(data, 22)), Sync: true,
	})
	mustPrepare(t, l)
	if l.prealloc.file == nil && !l.prealloc.ready {
		t.Fatal("nothing prepared in the second half of a segment")
	}
	mustClose(t, l)
	l = mustOpen(t, opts)
	if names, _ := fs.List("log"); len(names) != len(l.segments) {
		t.Fatalf("leftovers: %v", names)
	}
	mustClose(t, l)
}

// TestEntriesLikeRaftsMemoryStorage compares ranges, size limits and errors with
// raft.MemoryStorage.
func TestEntriesLikeRaftsMemoryStorage(t *testing.T) {
	l, want := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{}), raft.NewMemoryStorage()
	entries := testEntries(1, 40, 3)
	mustAppend(t, l, Batch{Entries: entries, Sync: true})
	two := uint64(2 * proto.Size(entries[39])) // a limit that is reached exactly
	if err := errors.Join(want.Append(entries), want.Compact(12), l.TruncateBelow(13)); err != nil {
		t.Fatal(err)
	}
	if n := len(l.table.recent); n == 0 || n > 20 {
		t.Fatalf("%d cached entries: the test needs some on disk and some in memory", n)
	}
	for lo := uint64(10); lo <= 41; lo++ {
		for hi := lo + 1; hi <= 41; hi++ {
			for _, size := range []uint64{0, 1, 17, 18, two, 50, 100, 1000, 1 << 62} {
				a, aerr := l.Entries(lo, hi, size)
				b, berr := want.Entries(lo, hi, size)
				if len(a) != len(b) || !errors.Is(aerr, berr) {
					t.Fatalf("entries %d to %d of at most %d bytes: %d (%v), want %d (%v)", lo, hi,
						size, len(a), aerr, len(b), berr)
				}
			}
		}
		a, aerr := l.Term(lo)
		b, berr := want.Term(lo)
		if a != b || !errors.Is(aerr, berr) {
			t.Fatalf("term of %d: %d (%v), want %d (%v)", lo, a, aerr, b, berr)
		}
	}
}

// TestLargeSegmentIsFilled creates a segment that takes several writes to fill.
func TestLargeSegmentIsFilled(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	opts.SegmentSizeBytes = zeroChunkBytes + 4096
	mustClose(t, mustCreate(t, opts, Snapshot{}))
	mustClose(t, mustOpen(t, opts))
}

// TestTruncateToTheLastEntry keeps one entry, in a segment that is no longer the current one.
func TestTruncateToTheLastEntry(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	l := mustCreate(t, opts, Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 3, 1)})
	for len(l.segments) == 1 {
		mustAppend(t, l, Batch{HardState: testHardState(1, 1, 0)})
	}
	if err := l.TruncateBelow(3); err != nil {
		t.Fatal(err)
	}
	mustClose(t, l)
	wantEntries(t, mustOpen(t, opts), 3, 3, termIs(1))
}

// TestOverwriteOfTheBaseEntry replays an overwrite of the last entry of a deleted segment.
func TestOverwriteOfTheBaseEntry(t *testing.T) {
	table := table{floor: entryID{2, 1}, base: entryID{5, 1}, locs: make([]location, 2)}
	table.put(5, location{term: 2}, nil)
	if table.last() != (entryID{5, 2}) {
		t.Errorf("the log ends at %v", table.last())
	}
}

// TestReadRejectsAnotherEntry points the table at valid records of other entries.
func TestReadRejectsAnotherEntry(t *testing.T) {
	for name, corrupt := range map[string]func(locs []location){
		"index": func(locs []location) { locs[0] = locs[1] },
		"term":  func(locs []location) { locs[0].term++ },
	} {
		l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
		mustAppend(t, l, Batch{Entries: testEntries(1, 3, 1)})
		l.Forget(3)
		corrupt(l.table.locs)
		if _, err := l.Entries(1, 2, 100); !errors.Is(err, ErrDamaged) {
			t.Errorf("another %s: %v", name, err)
		}
	}
}
