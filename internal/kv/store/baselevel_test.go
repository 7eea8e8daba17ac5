package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestPruningRewritesNoTables prunes a few revisions from each table of a database that is large
// enough to have two levels.
func TestPruningRewritesNoTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, keysPerTable, valueBytes = 400, 20, 256 << 10
		opts := testOptions(vfs.NewMem())
		opts.Deterministic, opts.MemTableBytes = false, 16<<20
		s := mustCreate(t, opts)
		defer mustClose(t, s)
		rewritten := func() uint64 {
			mustFlush(t, s)
			synctest.Wait()
			return pebbledb.Unwrap(s.current.db).Metrics().Total().TableBytesCompacted
		}
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
		for n := range keys {
			_, _ = random.Read(value)
			mustApply(t, s, put(strconv.Itoa(n), string(value)))
			if n%keysPerTable == 0 {
				rewritten()
			}
		}
		overwrite := func(first int) {
			for n := first; n < keys; n += keysPerTable {
				mustApply(t, s, put(strconv.Itoa(n), "small"))
			}
		}
		// The last values are still in the memtable, and are flushed together with deletions.
		overwrite(0)
		mustApply(t, s, compact(s.Revision()))
		time.Sleep(time.Second)
		for round := range 2 {
			overwrite(1 + round)
			before := rewritten()
			mustApply(t, s, compact(s.Revision()))
			time.Sleep(time.Second)
			if got := rewritten() - before; got > valueBytes || s.Pruning() {
				t.Errorf("round %d: rewrote %d bytes; still pruning: %t", round, got, s.Pruning())
			}
		}
		if err := s.Reclaim(t.Context()); err != nil {
			t.Fatal(err)
		}
		const want = (keys - 3*keys/keysPerTable + 1) * valueBytes
		if got := pebbledb.Unwrap(s.current.db).Metrics().Total().TablesSize; got > want {
			t.Errorf("the tables have %d bytes after Reclaim, want at most %d", got, want)
		}
	})
}

// blockingFS blocks compactions until resume is closed.
type blockingFS struct {
	vfs.FS
	resume chan struct{}
}

func (fs *blockingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == pebbledb.CompactionCategory {
		<-fs.resume
	}
	return fs.FS.Create(name, category)
}

// TestMergeOutlivesItsCaller checks that a timeout does not remove a merge from Pebble's queue.
func TestMergeOutlivesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &blockingFS{vfs.NewMem(), make(chan struct{})}
		s := mustCreate(t, testOptions(fs))
		defer mustClose(t, s)
		db := s.current.db
		for _, key := range [][]byte{[]byte("x"), []byte("y")} { // the second merge has to wait
			for range 2 {
				if err := db.Set(key, nil); err != nil {
					t.Error(err)
				}
				mustFlush(t, s)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := s.compactFiles(ctx, s.current, key, append(key, 0))
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
		}
		close(fs.resume)
		synctest.Wait()
		if got := pebbledb.Unwrap(db).Metrics().Compact.DefaultCount; got != 2 {
			t.Errorf("%d merges ran, want 2", got)
		}
	})
}
