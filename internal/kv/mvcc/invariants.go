package mvcc

import (
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// The checks in this file are too costly for production, or rest on stored data that may be
// corrupt. Callers run them only if assert.Enabled.

// unindexedBytesLocked returns the part of the logical size that the index does not account for. It
// is 0, unless Open was told to skip that check.
func (s *State) unindexedBytesLocked() int64 {
	return s.view.Meta.Bytes - s.indexedBytesLocked()
}

// checkCommit verifies the metadata that the Writer is about to store. If the logical size were
// wrong, the next Open would take the database for corrupt.
func (w *Writer) checkCommit() {
	m := w.s.view.Meta
	assert.That(m.Revision >= w.storedRevision,
		"revision %d follows revision %d", m.Revision, w.storedRevision)
	assert.That(m.Compacted >= w.storedCompacted,
		"the compaction at %d follows that at %d", m.Compacted, w.storedCompacted)
	drift := w.s.unindexedBytesLocked() - w.unindexedBytes
	assert.That(drift == 0, "the logical size follows the index, but it is off by %d", drift)
}

// checkRemoval verifies a sorted list of revisions before their records are deleted. horizon is
// that of the disk index, or 0 if there is none.
func checkRemoval(list []removedChange, compacted, horizon int64) {
	for i := 1; i < len(list); i++ {
		assert.That(list[i-1].compare(list[i]) < 0, "the removed revisions ascend: %+v, %+v",
			list[i-1], list[i])
	}
	last := list[len(list)-1].main
	assert.That(last <= compacted, "the removed revision %d was compacted at %d", last, compacted)
	assert.That(horizon == 0 || last <= horizon,
		"the removed revision %d is not after the horizon %d", last, horizon)
}

// checkDisk verifies a disk index before its header is written.
func checkDisk(d index.Disk) {
	assert.That(d.Dequeued <= d.Freed,
		"the disk queue is dequeued up to %d, within the freed offset %d", d.Dequeued, d.Freed)
	assert.That(d.Merged <= d.Freed,
		"the disk queue is merged up to %d, within the freed offset %d", d.Merged, d.Freed)
	assert.That(d.Freed <= d.Total,
		"the disk queue is freed up to %d, within its end %d", d.Freed, d.Total)
	var last int64
	for _, r := range d.Runs {
		// An empty run passes, because its First is later than every revision, and its Last is 0.
		assert.That(last < r.First,
			"the run of revisions %d-%d is after revision %d", r.First, r.Last, last)
		assert.That(r.Last <= d.Horizon,
			"the run of revisions %d-%d is not after the horizon %d", r.First, r.Last, d.Horizon)
		last = max(last, r.Last)
	}
}
