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
	// compactionEnded is nil unless Options.replacesStall is true.
	compactionEnded chan struct{}
	// corruption is the error of the last compaction that has failed on corruption.
	corruption atomic.Pointer[error]
	// denied is set if the last compaction has lacked disk space.
	denied atomic.Bool
	// flushes counts the successful flushes since the database was opened.
	flushes atomic.Int64
	// checkAt is the number of flushes at which L0 can be too deep, because each adds at most one
	// sublevel. Measuring the depth can wait for a sync. Only Apply may use this field.
	checkAt int64

	// unflushedBytes estimates the memtables that wait for the running flush, and is 0 if there is
	// none. Pebble stalls a write that would exceed Options.WriteBufferBytes.
	unflushedBytes atomic.Int64
}

func (s *writeStall) isEnabled() bool { return s.compactionEnded != nil }

// flushBegan is called by Pebble, which runs one flush at a time.
func (s *writeStall) flushBegan(inputBytes uint64) {
	s.unflushedBytes.Store(max(int64(inputBytes), 1)) // 0 would mean that no flush is running
}

func (s *writeStall) flushEnded() { s.unflushedBytes.Store(0) }

// memTableOverhead is the factor by which a batch can exceed its size in the memtables, because the
// rest of a memtable stays unused if the batch does not fit.
const memTableOverhead = 2

// wrote records a batch.
func (s *writeStall) wrote(sizeBytes int64) {
	if before := s.unflushedBytes.Load(); before != 0 {
		// This fails only if the flush has just ended.
		s.unflushedBytes.CompareAndSwap(before, before+memTableOverhead*sizeBytes)
	}
}

// mayWait reports whether the next write could wait for the disk. Only Apply may call it.
//
// Any running flush counts, because isNear is only an estimate, and a write that waits in the event
// loop stops the member's heartbeats and votes.
func (s *writeStall) mayWait() bool {
	flushes := s.flushes.Load()
	measuresDepth := flushes > 0 && flushes >= s.checkAt
	isFlushing := s.unflushedBytes.Load() != 0
	return s.isEnabled() && (isFlushing || measuresDepth)
}

// isNear reports whether a batch could fill the last memtable, and then wait for the running flush.
func (s *writeStall) isNear(sizeBytes int, o *Options) bool {
	unflushedBytes := s.unflushedBytes.Load()
	if !s.isEnabled() || unflushedBytes == 0 {
		return false
	}
	beforeLastMemTable := int64(o.WriteBufferBytes) - int64(o.MemTableBytes)
	return unflushedBytes+memTableOverhead*int64(sizeBytes) >= beforeLastMemTable
}

// awaitWritable waits until g accepts writes. It returns an error if g has failed, and fails g if
// corruption keeps it from compacting the flushed tables.
func (d *database) awaitWritable(g *generation) error {
	stall := &g.monitor.stall
	for stall.isEnabled() && g.damage.failed() == nil {
		flushes := stall.flushes.Load()
		if flushes < stall.checkAt {
			break // too few flushes since the last measurement
		}
		depth := pebbledb.Unwrap(g.db).Metrics().Levels[0].Sublevels
		if depth < maxSublevels {
			stall.checkAt = flushes + int64(maxSublevels-depth)
			break
		}
		cause := cmp.Or(g.monitor.failure.Load(), stall.corruption.Load())
		if cause != nil { // no compaction will succeed, so the wait would never end
			return d.checkApply(g, *cause)
		}
		if stall.denied.Load() {
			break // the entry that frees space, such as a compaction, must still be applied
		}
		<-stall.compactionEnded // also signaled for a compaction that fails
	}
	return g.damage.failed()
}
