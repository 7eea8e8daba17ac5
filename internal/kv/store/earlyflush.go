package store

import (
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Pebble doubles its memtable whenever that is full, up to Options.MemTableBytes, and keeps a spare
// one. Even a trickle of writes thus ends with two of the largest size, which would be a third of a
// small member's memory. A memtable that is flushed while it is less than half full keeps its size.
// A small store therefore flushes early, and stays at 1 MiB until a burst outruns the flushes.

const (
	// earlyFlushBytes leaves room below half of 1 MiB for the writes until the flush starts.
	earlyFlushBytes = 384 << 10
	// memTableEntryBytes estimates the overhead of an entry in a memtable.
	memTableEntryBytes = 48
	// maxEarlyTables ends the early flushes, each of which adds a table. The store is then no
	// longer small: its key index takes more memory than the memtables.
	maxEarlyTables = 256
)

// countBatch requests an early flush if one is due after batch, which has been committed.
func (u *upkeep) countBatch(batch pebbledb.Batch) {
	u.writtenBytes += batch.Len() + batch.Count()*memTableEntryBytes
	if u.writtenBytes >= earlyFlushBytes {
		u.writtenBytes = 0
		wait.Signal(u.earlyFlushDue)
	}
}

// flushEarly starts a flush, unless the store has outgrown that.
func (u *upkeep) flushEarly() {
	g, err := u.db.acquireDatabase()
	if err != nil {
		return
	}
	defer u.db.release(g)
	if u.db.fetchMetrics(g).memTableBytes >= int64(u.db.opts.MemTableBytes) {
		return // Pebble never shrinks its memtables
	}
	if all, small := countTables(g); all < maxEarlyTables && small < freeSmallTables {
		u.flushIfSafe(g)
	}
}
