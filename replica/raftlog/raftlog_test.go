package raftlog

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

var testIdentity = Identity{Cluster: 0xc1, Member: 0xa}

func testOptions(fs vfs.FS) Options {
	return Options{
		FS: fs, Dir: "log", Identity: testIdentity, SegmentSizeBytes: 1024, CacheBytes: 200,
	}
}

func testEntry(index, term uint64, data string) *raftpb.Entry {
	return &raftpb.Entry{Index: &index, Term: &term, Data: []byte(data)}
}

func testEntries(from, to, term uint64) []*raftpb.Entry {
	var out []*raftpb.Entry
	for i := from; i <= to; i++ {
		out = append(out, testEntry(i, term, fmt.Sprintf("data-%d-%d", i, term)))
	}
	return out
}

func testEntriesOf(index uint64, data string) []*raftpb.Entry {
	return []*raftpb.Entry{testEntry(index, 1, data)}
}

func testHardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

func mustCreate(t testing.TB, opts Options, first Snapshot) *Log {
	t.Helper()
	l, err := Create(opts, first)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func mustOpen(t testing.TB, opts Options) *Log {
	t.Helper()
	l, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func mustClose(t testing.TB, l *Log) {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func mustAppend(t testing.TB, l *Log, b ...Batch) {
	t.Helper()
	if err := l.Append(b...); err != nil {
		t.Fatal(err)
	}
}

func mustPrepare(t testing.TB, l *Log) {
	t.Helper()
	if err := l.Prepare(); err != nil {
		t.Fatal(err)
	}
}

// wantEntries checks that the log holds exactly the entries first..last, with the data from
// testEntries.
func wantEntries(t *testing.T, l *Log, first, last uint64, terms func(uint64) uint64) {
	t.Helper()
	f, _ := l.FirstIndex()
	la, _ := l.LastIndex()
	if f != first || la != last {
		t.Fatalf("log has %d..%d, want %d..%d", f, la, first, last)
	}
	if last < first {
		return
	}
	got, err := l.Entries(first, last+1, 1<<40)
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range got {
		index := first + uint64(i)
		want := fmt.Sprintf("data-%d-%d", index, terms(index))
		if e.GetIndex() != index || e.GetTerm() != terms(index) || string(e.GetData()) != want {
			t.Fatalf("entry %d is %v, want %s", index, e, want)
		}
	}
	if uint64(len(got)) != last-first+1 {
		t.Fatalf("got %d entries of %d..%d", len(got), first, last)
	}
}

func termIs(n uint64) func(uint64) uint64 { return func(uint64) uint64 { return n } }

func TestAppendAndReopen(t *testing.T) {
	fs := vfs.NewMem()
	opts := testOptions(fs)
	l := mustCreate(t, opts, Snapshot{Index: 1, Term: 1})
	if l.HardState() != nil {
		t.Fatal("a new log has a hard state")
	}
	if _, err := Create(opts, Snapshot{}); !errors.Is(err, ErrExists) {
		t.Fatalf("second Create: %v", err)
	}
	mustAppend(t, l, Batch{
		Entries: testEntries(2, 60, 2), HardState: testHardState(2, 7, 5), Sync: true,
	})
	for boot := uint64(1); boot < 6; boot++ {
		if l.Boot() != boot {
			t.Fatalf("boot %d, want %d", l.Boot(), boot)
		}
		wantEntries(t, l, 2, 60, termIs(2))
		if h := l.HardState(); h.GetTerm() != 2 || h.GetVote() != 7 || h.GetCommit() != 5 {
			t.Fatalf("hard state %v", h)
		}
		mustClose(t, l)
		l = mustOpen(t, opts)
	}
	if err := l.TruncateBelow(40); err != nil {
		t.Fatal(err)
	}
	if l.segments[0].seq == 1 {
		t.Fatal("no segment was removed")
	}
	for range 3 {
		wantEntries(t, l, 40, 60, termIs(2))
		if term, err := l.Term(39); term != 2 || err != nil {
			t.Fatalf("term of the entry before the first: %d, %v", term, err)
		}
		if _, err := l.Term(38); !errors.Is(err, raft.ErrCompacted) {
			t.Fatal(err)
		}
		if _, err := l.Entries(39, 41, 100); !errors.Is(err, raft.ErrCompacted) {
			t.Fatal(err)
		}
		if _, err := l.Entries(59, 62, 100); !errors.Is(err, raft.ErrUnavailable) {
			t.Fatal(err)
		}
		mustClose(t, l)
		l = mustOpen(t, opts)
	}
	mustAppend(t, l, Batch{Snapshot: &Snapshot{Index: 50, Term: 2}, Sync: true})
	wantEntries(t, l, 51, 60, termIs(2))
	mustAppend(t, l, Batch{
		Snapshot: &Snapshot{Index: 55, Term: 3}, Entries: testEntries(56, 57, 3), Sync: true,
	})
	wantEntries(t, l, 56, 57, termIs(3))
	mustClose(t, l)
	l = mustOpen(t, opts)
	wantEntries(t, l, 56, 57, termIs(3))
	if s := l.Snapshot(); s != (Snapshot{Index: group.Index(55), Term: 3}) {
		t.Fatalf("snapshot %v", s)
	}
	if err := l.Append(Batch{Entries: testEntries(59, 59, 3)}); !errors.Is(err, ErrRefused) {
		t.Fatalf("append over a gap: %v", err)
	}
	mustClose(t, l)
	if err := l.Append(); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}

func TestOverwriteReplacesTheOldestCachedEntry(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 3, 1)})
	l.Forget(2)
	mustAppend(t, l, Batch{Entries: testEntries(3, 3, 2)})
	wantEntries(t, l, 1, 3, func(index uint64) uint64 { return max(1, index-1) })
}

func TestRepeatedSnapshotKeepsLaterEntries(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	snapshot := &Snapshot{Index: 5, Term: 2}
	mustAppend(t, l, Batch{Snapshot: snapshot, Entries: testEntries(6, 7, 2)},
		Batch{Snapshot: snapshot})
	wantEntries(t, l, 6, 7, termIs(2))
}

func TestEntryWithoutDataIsReadBackWithoutData(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	entries := testEntries(1, 2, 1)
	entries[0].Data = nil
	mustAppend(t, l, Batch{Entries: entries})
	l.Forget(1)
	if got, err := l.Entries(1, 2, 100); err != nil || got[0].Data != nil {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestLatencyIsMeasuredOnlyWithAClock(t *testing.T) {
	for want, now := range []func() time.Time{nil, time.Now} {
		opts, syncs, writes := testOptions(vfs.NewMem()), 0, 0
		opts.Now = now
		opts.OnSync = func(time.Duration) { syncs++ }
		opts.OnWrite = func(time.Duration) { writes++ }
		l := mustCreate(t, opts, Snapshot{})
		mustAppend(t, l, Batch{Entries: testEntries(1, 1, 1), Sync: true})
		if syncs != want || writes != want {
			t.Errorf("measured %d syncs and %d writes, want %d of each", syncs, writes, want)
		}
	}
}
