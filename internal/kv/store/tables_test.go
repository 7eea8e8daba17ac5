package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestRevisionsAreWrittenOnce checks that Pebble moves a flushed SSTable of revisions down the LSM
// tree without rewriting it.
func TestRevisionsAreWrittenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := testOptions(vfs.NewMem())
		opts.Deterministic, opts.MemTableBytes = false, DefaultMemTableBytes
		s := mustCreate(t, opts)
		defer mustClose(t, s)
		g := s.acquire()
		defer s.release(g)
		value := make([]byte, 64<<10)
		rand.NewChaCha8([32]byte{}).Read(value) // incompressible
		write := func() pebble.LevelMetrics {
			for range 100 {
				mustApply(t, s, put("key", string(value)))
			}
			mustFlush(t, s)
			synctest.Wait() // wait for Pebble's compactions
			return pebbledb.Unwrap(g.db).Metrics().Total()
		}
		before := write() // the first flush is merged with the initial table
		write()
		after := write()
		if l0 := pebbledb.Unwrap(g.db).Metrics().Levels[0].TablesCount; l0 > 0 ||
			after.TablesMoved < before.TablesMoved+2 {
			t.Errorf("%d tables in L0, %d moved down from there, want 0 and 2", l0,
				after.TablesMoved-before.TablesMoved)
		}
		if merged, written := after.TableBytesCompacted-before.TableBytesCompacted,
			after.TableBytesFlushed-before.TableBytesFlushed; merged > written/100 {
			t.Errorf("%d bytes were written by flushes, and %d again by compactions", written,
				merged)
		}
	})
}

// TestBlocksAreLarge checks the block size, which affects startup time, in both flushed and
// received SSTables.
func TestBlocksAreLarge(t *testing.T) {
	from, to := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, from)
	defer mustClose(t, to)
	for i := range 1000 {
		mustApply(t, from, put(fmt.Sprint(i), strings.Repeat("v", 256)))
	}
	mustFlush(t, from)
	transfer(t, from, to)
	for name, s := range map[string]*Store{"flushed": from, "received": to} {
		levels, err := pebbledb.Unwrap(s.current.db).SSTables(pebble.WithProperties())
		if err != nil {
			t.Fatal(err)
		}
		var bytes, blocks uint64
		for _, table := range slices.Concat(levels...) {
			bytes, blocks = bytes+table.Properties.RawKeySize+table.Properties.RawValueSize, blocks+
				table.Properties.NumDataBlocks
		}
		if blocks == 0 || bytes/blocks < blockBytes*3/4 {
			t.Errorf("%s: %d bytes in %d blocks", name, bytes, blocks)
		}
	}
}

// TestOnIndexBuildIsCalled checks that the callback receives a memory estimate before the keys are
// read, and that its result is called afterwards.
func TestOnIndexBuildIsCalled(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	mustApply(t, s, put("key", "value"))
	mustFlush(t, s)
	mustClose(t, s)
	var estimates []int
	done := 0
	opts.OnIndexBuild = func(bytes int) func() {
		estimates = append(estimates, bytes)
		return func() { done++ }
	}
	mustClose(t, mustOpen(t, opts))
	if len(estimates) != 1 || estimates[0] <= 0 || done != 1 {
		t.Errorf("estimates %d, done called %d times", estimates, done)
	}
}

// TestBlockCacheKeepsBlocks checks that blocks read from disk stay cached. Pebble charges memtables
// to the block cache, so a cache that is smaller than the memtables would keep nothing.
func TestBlockCacheKeepsBlocks(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	opts.MemTableBytes, opts.BlockCacheBytes, opts.ValueCacheBytes = 4<<20, 4<<20, 1
	s := mustCreate(t, opts)
	defer mustClose(t, s)
	for range 5 { // Pebble starts with small memtables
		for i := range 50 {
			mustApply(t, s, put(fmt.Sprint(i), strings.Repeat("v", 64<<10)))
		}
		mustFlush(t, s)
	}
	for i := range 50 {
		if _, ok := get(t, s, fmt.Sprint(i), 0); !ok {
			t.Fatal("a key is missing")
		}
	}
	if size := pebbledb.Unwrap(s.current.db).Metrics().BlockCache.Size; size < 2<<20 {
		t.Errorf("%d bytes are cached of the 3.1 MiB that were read", size)
	}
}
