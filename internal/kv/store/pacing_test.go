package store

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func TestCompactionsArePaced(t *testing.T) {
	flushes := func(n int, gap time.Duration) func(*pacer) {
		return func(p *pacer) {
			for range n {
				time.Sleep(gap)
				p.flushEnded(maxPacedRate, time.Now())
			}
		}
	}
	for name, c := range map[string]struct {
		category      vfs.DiskWriteCategory
		before        func(*pacer)
		worked, pause time.Duration
	}{
		"moderate load": {pebbledb.CompactionCategory, flushes(2, time.Second), 1e6, 3e6},
		"short work":    {pebbledb.CompactionCategory, flushes(0, 0), paceSlice - 1, 0},
		"long work":     {pebbledb.CompactionCategory, flushes(0, 0), time.Second, maxPacePause},
		"flush":         {"pebble-memtable-flush", flushes(0, 0), 1e6, 0},
		"heavy load":    {pebbledb.CompactionCategory, flushes(2, time.Second/2), 1e6, 0},
		"backlog":       {pebbledb.CompactionCategory, flushes(maxPacedFlushes, time.Second), 1e6, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := &pacedFS{vfs.NewMem(), new(pacer), time.Now, time.Sleep}
			c.before(fs.pacer)
			f, err := fs.Create("table", c.category)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			time.Sleep(c.worked)
			began := time.Now()
			if _, err := f.Write([]byte("block")); err != nil || time.Since(began) != c.pause {
				t.Errorf("%s: paused for %v (%v), want %v", name, time.Since(began), err, c.pause)
			}
		})
	}
}

// categoryFS records whether a file of pebbledb.CompactionCategory was created.
type categoryFS struct {
	vfs.FS
	seen atomic.Bool
}

func (fs *categoryFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.seen.CompareAndSwap(false, category == pebbledb.CompactionCategory)
	return fs.FS.Create(name, category)
}

// TestCompactionCategory fails if Pebble renames the category, which it does not export.
func TestCompactionCategory(t *testing.T) {
	fs := &categoryFS{FS: vfs.NewMem()}
	s := mustCreate(t, testOptions(fs))
	defer mustClose(t, s)
	for range 2 {
		mustApply(t, s, put("a", "1"))
		mustFlush(t, s)
	}
	err := pebbledb.Unwrap(s.current.db).Compact(t.Context(), []byte("a"), []byte("z"), false)
	if err != nil || !fs.seen.Load() {
		t.Errorf("the compaction created no file of category %q (%v)",
			pebbledb.CompactionCategory, err)
	}
}

// TestCloseCancelsCompaction closes a store while Pebble's compaction is paused.
func TestCloseCancelsCompaction(t *testing.T) {
	var clock atomic.Int64
	var pauses atomic.Int32
	var s *Store
	paused := make(chan struct{})
	opts := testOptions(vfs.NewMem())
	opts.Deterministic, opts.MemTableBytes = false, 16<<20
	opts.Now = func() time.Time { return time.Unix(clock.Add(1), 0) }
	opts.Sleep = func(time.Duration) {
		if pauses.Add(1) == 1 {
			for close(paused); !s.current.monitor.pacer.stopped.Load(); {
				runtime.Gosched()
			}
		}
	}
	s = mustCreate(t, opts)
	var want string
	for range 2 { // the tables overlap
		for i := range byte(100) {
			err := s.current.db.Set([]byte{'m', 0, i}, make([]byte, 32<<10))
			if err != nil {
				t.Fatal(err)
			}
		}
		mustApply(t, s, put("k", "v"))
		mustFlush(t, s)
		want = dump(t, s)
	}
	<-paused
	mustClose(t, s)
	if pauses.Load() != 1 {
		t.Errorf("the compaction wrote %d more times after Close", pauses.Load()-1)
	}
	s = mustOpen(t, testOptions(opts.FS))
	defer mustClose(t, s)
	if got := dump(t, s); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
