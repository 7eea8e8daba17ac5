package store

import (
	"sync/atomic"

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
	// Each flush adds a table. maxEarlyTables hold a history whose index outweighs the memtables.
	// More than maxEarlySmallTables would delay the flush of a quiet store; see flushInterval.
	maxEarlyTables      = 256
	maxEarlySmallTables = 32
)

// earlyFlushes is the state of one database.
type earlyFlushes struct {
	writtenBytes int         // since the last signal; belongs to the apply goroutine
	ended        atomic.Bool // Pebble never shrinks its memtables again
}

// countBatch requests an early flush if one is due after batch, which has been committed.
func (u *upkeep) countBatch(g *generation, batch pebbledb.Batch) {
	e := &g.earlyFlushes
	if e.ended.Load() {
		return
	}
	e.writtenBytes += batch.Len() + batch.Count()*memTableEntryBytes
	if e.writtenBytes >= earlyFlushBytes {
		e.writtenBytes = 0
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
	all, small := countTables(g)
	hasGrown := u.db.fetchMetrics(g).memTableBytes >= int64(u.db.opts.MemTableBytes)
	if hasGrown || all >= maxEarlyTables || small >= maxEarlySmallTables {
		g.earlyFlushes.ended.Store(true)
		return
	}
	u.flushIfSafe(g)
}
