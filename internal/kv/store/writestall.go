package store

import (
	"cmp"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// maxSublevels is the depth of L0 at which writes wait for compactions.
const maxSublevels = 64

// unlimitedSublevels disables one of Pebble's thresholds for the depth of L0.
const unlimitedSublevels = 1 << 20

// writeStall makes Apply wait while L0 is too deep. It replaces Pebble's own stall, which cannot be
// interrupted, and never ends if corruption fails every compaction. Other writers do not wait,
// because the applied data bounds their work.
type writeStall struct {
	// compactionEnded is nil if the database has no automatic compactions.
	compactionEnded chan struct{}
	// corruption is the error of the last compaction that corruption has failed.
	corruption atomic.Pointer[error]
	flushes    atomic.Int64
	// checkAt is the number of flushes at which L0 can be too deep, because each adds at most one
	// sublevel. Measuring the depth can wait for a sync. It belongs to Apply.
	checkAt int64

	// unflushed estimates the memtable bytes that wait for the running flush, and is 0 if there is
	// none. Pebble stalls a write that would exceed Options.WriteBufferBytes.
	unflushed atomic.Int64
}

// flushBegan and flushEnded are called by Pebble, which runs one flush at a time.
func (s *writeStall) flushBegan(inputBytes uint64) { s.unflushed.Store(max(int64(inputBytes), 1)) }
func (s *writeStall) flushEnded()                  { s.unflushed.Store(0) }

// memTableOverhead is the factor by which a batch can exceed its size in the memtables, because the
// rest of a memtable stays unused if the batch does not fit.
const memTableOverhead = 2

// wrote records a batch.
func (s *writeStall) wrote(sizeBytes int64) {
	if before := s.unflushed.Load(); before != 0 {
		// This fails only if the flush has just ended.
		s.unflushed.CompareAndSwap(before, before+memTableOverhead*sizeBytes)
	}
}

// mayWait reports whether the next write could wait for the disk. It belongs to Apply.
//
// Any running flush counts, because isNear is only an estimate, and a write that waits in the event
// loop stops the member's heartbeats and votes.
func (s *writeStall) mayWait() bool {
	flushes := s.flushes.Load()
	measuresDepth := flushes > 0 && flushes >= s.checkAt
	return s.compactionEnded != nil && (s.unflushed.Load() != 0 || measuresDepth)
}

// isNear reports whether a batch could fill the last memtable, and then wait for the running flush.
func (s *writeStall) isNear(sizeBytes int, o *Options) bool {
	unflushed := s.unflushed.Load()
	limit := int64(o.WriteBufferBytes) - int64(o.MemTableBytes)
	return s.compactionEnded != nil && unflushed != 0 &&
		unflushed+memTableOverhead*int64(sizeBytes) >= limit
}

// awaitWritable waits until g accepts writes. It returns an error if g has failed, and fails g if
// corruption keeps it from compacting the flushed tables.
func (d *database) awaitWritable(g *generation) error {
	stall := &g.monitor.stall
	for stall.compactionEnded != nil && g.damage.failed() == nil {
		flushes := stall.flushes.Load()
		if flushes < stall.checkAt {
			break
		}
		if depth := pebbledb.Unwrap(g.db).Metrics().Levels[0].Sublevels; depth < maxSublevels {
			stall.checkAt = flushes + int64(maxSublevels-depth)
			break
		}
		if cause := cmp.Or(g.monitor.failure.Load(), stall.corruption.Load()); cause != nil {
			return d.checkApply(g, *cause)
		}
		<-stall.compactionEnded
	}
	return g.damage.failed()
}
