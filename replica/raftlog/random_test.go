package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/directio"
	"github.com/kvorum/kvorum/replica/group"
	"go.etcd.io/raft/v3/raftpb"
)

// TestRandomOperationsAgainstTheModel compares the log with the model across random appends,
// truncations, reopens and power losses.
func TestRandomOperationsAgainstTheModel(t *testing.T) {
	for seed := range testrun.Size[uint64](12, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 3))
			mem := vfs.NewCrashableMem()
			opts := testOptions(mem)
			opts.SegmentSizeBytes = int64(512 + 8*rng.IntN(300))
			randomOperations(t, rng, 150, opts, func(opts *Options) {
				mem = mem.CrashClone(vfs.CrashCloneCfg{})
				opts.FS = mem
			})
		})
	}
}

// TestDirectWriterAgainstTheModel does the same with direct I/O on a real disk, using process kills
// instead of power losses.
func TestDirectWriterAgainstTheModel(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 4))
			opts := testOptions(vfs.Default)
			opts.Dir = filepath.Join(t.TempDir(), "log")
			opts.SegmentSizeBytes = int64(WriteAlign * (1 + rng.IntN(4)))
			opened := 0
			opts.OpenWriter = func(path string) (Writer, error) {
				f, err := directio.Open(path)
				if errors.Is(err, errors.ErrUnsupported) {
					t.Skipf("SKIPPED: the file system of %s has no direct writes: %v", path, err)
				}
				opened++
				return f, err
			}
			randomOperations(t, rng, 100, opts, func(*Options) {})
			if opened == 0 {
				t.Error("nothing was written directly")
			}
		})
	}
}

// TestWriterUnsupported checks that the log falls back to ordinary writes on ErrUnsupported, and
// fails on any other error from OpenWriter.
func TestWriterUnsupported(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	opts.SegmentSizeBytes = WriteAlign
	reason := errors.ErrUnsupported
	opts.OpenWriter = func(string) (Writer, error) {
		return nil, fmt.Errorf("no writer: %w", reason)
	}
	l := mustCreate(t, opts, Snapshot{Index: 1, Term: 1})
	mustAppend(t, l, Batch{Entries: testEntries(2, 3, 1), Sync: true})
	mustClose(t, l)
	l = mustOpen(t, opts)
	if last, err := l.LastIndex(); last != 3 || err != nil {
		t.Errorf("last index %d, %v", last, err)
	}
	mustClose(t, l)
	reason = os.ErrPermission
	if _, err := Open(opts); !errors.Is(err, os.ErrPermission) {
		t.Errorf("opened with %v", err)
	}
}

// randomOperations runs n random operations. To simulate a crash, it calls cut, which may replace
// the file system.
func randomOperations(t *testing.T, rng *rand.Rand, n int, opts Options, cut func(*Options)) {
	opts.CacheBytes = int64(rng.IntN(2000) - 100)
	first := Snapshot{Index: group.Index(rng.IntN(2)), Term: 1}
	if first.Index == 0 {
		first.Term = 0
	}
	l, m := mustCreate(t, opts, first), newModel(first)
	term := uint64(1)
	for i := range n {
		switch k := rng.IntN(20); {
		case k < 13:
			var batches []Batch
			for range 1 + rng.IntN(3) {
				b := randomBatch(rng, m, &term)
				m.steps(b)
				batches = append(batches, b)
			}
			mustAppend(t, l, batches...)
		case k < 16:
			at := m.floor.index + rng.Uint64N(m.last()-m.floor.index+1)
			p := entryID{index: at}
			p.term, _ = m.term(at)
			m.raise(p)
			if err := l.TruncateBelow(group.Index(at + 1)); err != nil {
				t.Fatal(err)
			}
		case k < 18:
			mustClose(t, l)
			l, m = mustOpen(t, opts), m.opened()
		default:
			mustAppend(t, l, Batch{HardState: testHardState(term, 1, m.last()), Sync: true})
			m.steps(Batch{HardState: testHardState(term, 1, m.last())})
			cut(&opts)
			l, m = mustOpen(t, opts), m.opened()
		}
		if rng.IntN(3) == 0 {
			if err := l.Mark(); err != nil {
				t.Fatal(err)
			}
		}
		if rng.IntN(3) > 0 {
			mustPrepare(t, l)
		}
		if rng.IntN(3) == 0 {
			upTo := rng.Uint64N(m.last() + 1)
			l.Forget(group.Index(upTo))
			if len(l.table.recent) > 1 &&
				l.table.recent[0].GetIndex() <= upTo {
				t.Fatalf("entry %d is still cached after Forget(%d)",
					l.table.recent[0].GetIndex(), upTo)
			}
		}
		got, err := describe(l)
		if want := m.String(); got != want || err != nil {
			t.Fatalf("after operation %d (%v)\n%s\nwant\n%s", i, err, got, want)
		}
		if extra := len(l.table.recent) - 1; l.table.recentBytes > opts.CacheBytes && extra > 0 {
			t.Fatalf("%d bytes of recent entries, the limit is %d", l.table.recentBytes,
				opts.CacheBytes)
		}
	}
}

func randomBatch(rng *rand.Rand, m *model, term *uint64) Batch {
	b := Batch{Sync: rng.IntN(2) == 0}
	if rng.IntN(4) == 0 {
		*term++
	}
	if rng.IntN(2) == 0 {
		b.HardState = testHardState(*term, rng.Uint64N(4), m.last())
	}
	last := m.last()
	if rng.IntN(12) == 0 {
		at := m.floor.index + rng.Uint64N(m.last()-m.floor.index+5)
		s := Snapshot{Index: group.Index(at), Term: group.Term(*term)}
		if have, ok := m.term(at); ok && rng.IntN(2) == 0 {
			s.Term = group.Term(have)
		}
		b.Snapshot = &s
		last = at
	}
	if rng.IntN(5) > 0 {
		from := last + 1
		if b.Snapshot == nil && rng.IntN(4) == 0 {
			from -= rng.Uint64N(min(from, 10))
		}
		for i := range 1 + rng.Uint64N(8) {
			data := make([]byte, rng.IntN(60))
			if rng.IntN(30) == 0 {
				data = make([]byte, 3000) // larger than a segment
			}
			for j := range data {
				data[j] = byte(rng.Uint32())
			}
			e := testEntry(from+i, *term, string(data))
			if rng.IntN(5) == 0 {
				e.Type = raftpb.EntryType(rng.IntN(3)).Enum()
			}
			b.Entries = append(b.Entries, e)
		}
	}
	return b
}
