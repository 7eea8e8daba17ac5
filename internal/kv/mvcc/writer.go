package mvcc

import (
	"encoding/binary"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Writer modifies the State between Begin and Commit. Its changes become visible atomically:
// readers either wait or, with BeginLong, see the previous state.
type Writer struct {
	s *State
	// visible is the state that readers see until Commit if the Writer was started by BeginLong. It
	// is nil if readers wait instead.
	visible *State
	batch   pebbledb.Batch
	// base is the revision before the current transaction, and sub is the number of changes in that
	// transaction so far.
	base int64
	sub  uint32
	// latest is the transaction's last change, which the next change marks as followed. It is valid
	// only until that next change, which therefore uses it first.
	latest index.ChangeMark
	// storedRevision is the latest revision in Pebble. Later revisions are in batch.
	storedRevision int64
	// storedCompacted and storedFreed are Meta.Compacted and Disk.Freed as of the last Commit.
	storedCompacted, storedFreed int64
	// unindexedBytes is State.unindexedBytesLocked at the start. It is set only for assertions.
	unindexedBytes int64
	// err is the first local failure, such as a read error. Commit then fails, so that a result
	// that the other members do not share never takes effect.
	err          error
	writtenBytes int64 // see WrittenBytes
	changes      int64 // the number of puts and deletes
	// lowerKey and lower cache the last search of findLower, because a transaction often compares a
	// key and then writes it.
	lowerKey string
	lower    *index.Entry
	// recordsEvents is true if changes are recorded as events.
	recordsEvents   bool
	events          []Event
	recordsPrevious bool // see RecordPrevious
	// attribution is stored with each change. attributionText is a copy for recorded events.
	attribution     []byte
	attributionText string
	// UsageChanged, if set, is called for every put and delete with its effect. It must not call
	// the Writer.
	UsageChanged func(key string, change Usage)
	// Resized, if set, is called for every put and delete. It must not call the State.
	Resized func(Resize)
	// LeaseChanged, if set, is called whenever the lease of a key changes. An ID of 0
	// means no lease. It must not call the Writer. It may retain key.
	LeaseChanged func(key string, oldLease, newLease int64)
	// OnCompaction, if set, is called by Commit if the Writer has compacted. It must not call the
	// State. It may call keep once, before it returns.
	OnCompaction func(keep func() *Discarded)
}

// Begin starts a Writer that adds its records to batch. Readers wait until Commit or Abort.
func (s *State) Begin(batch pebbledb.Batch) *Writer {
	s.mu.Lock()
	return s.newWriterLocked(batch)
}

func (s *State) newWriterLocked(batch pebbledb.Batch) *Writer {
	w := &Writer{
		s: s, batch: batch, base: s.view.Meta.Revision, storedRevision: s.view.Meta.Revision,
		storedCompacted: s.view.Meta.Compacted, storedFreed: s.view.Disk.Freed,
	}
	if assert.Enabled() {
		w.unindexedBytes = s.unindexedBytesLocked()
	}
	return w
}

// Attribute sets the attribution of subsequent changes, which may be empty. It does not count
// toward the logical size. The caller must not modify source until the next call.
func (w *Writer) Attribute(source []byte) {
	w.attribution = source
	if w.recordsEvents && w.attributionText != string(source) {
		w.attributionText = string(source)
	}
}

// Commit writes the batch, including any records that the caller added, and makes the changes
// visible. After an error, the State must not be used.
func (w *Writer) Commit() error {
	defer w.end()
	if err := w.writeBatch(); err != nil {
		w.discard()
		return err
	}
	w.reportCompaction()
	s := w.s
	clear(s.source.Unwritten)
	if w.visible != nil {
		w.visible.publish(w.s)
		s = w.visible // the copy has served its purpose
	} else {
		s.publishCountsLocked()
	}
	s.bytes.Store(s.view.Meta.Bytes)
	s.view.Cache.MarkCommitted() // only now can an evicted value be read from Pebble
	// Writes pay for the work on the disk index that they cause; see KeepUp and mergesLag.
	s.owedBytes += keepUpFactor * w.writtenBytes
	s.mergeDebtBytes.Add(mergeBytesPerChange * w.changes)
	return nil
}

// writeBatch adds the metadata to the batch and commits it, unless an earlier call has failed.
func (w *Writer) writeBatch() error {
	if w.err != nil {
		return w.err
	}
	if assert.Enabled() {
		w.checkCommit()
	}
	if err := w.s.view.Meta.Write(w.batch); err != nil {
		return err
	}
	if err := w.batch.Commit(); err != nil {
		return fmt.Errorf("failed to write to the database: %w", err)
	}
	return nil
}

// end releases the lock that Begin or BeginLong acquired.
func (w *Writer) end() {
	if w.visible != nil {
		w.visible.pruning.Unlock()
	} else {
		w.s.mu.Unlock()
	}
}

// Err returns the error with which Commit would fail because of an earlier call, or nil.
func (w *Writer) Err() error { return w.err }

// Abort unblocks readers after an error. The batch is not written, so the index is ahead of the
// database, and the State must not be used afterwards. Abort always returns nil.
func (w *Writer) Abort() error {
	w.discard()
	w.end()
	return nil
}

// discard keeps a waiting Prune or Spill from acting on changes that were never written.
func (w *Writer) discard() {
	// Prune would otherwise delete records that the stored compaction revision still needs.
	w.s.view.Meta.Compacted = w.storedCompacted
	w.s.view.Disk.Freed = w.storedFreed
	w.s.aborted = true
}

// NextTxn ends the current transaction. Subsequent changes belong to a new revision.
func (w *Writer) NextTxn() {
	w.base = w.s.view.Meta.Revision
	w.sub = 0
}

// Revision returns the revision of the current transaction, or the latest revision if the
// transaction has changed nothing.
func (w *Writer) Revision() int64 { return w.s.view.Meta.Revision }

// changeBytes estimates the memory of a change besides its record: an index entry and an event.
const changeBytes = 256

// WrittenBytes returns the uncompressed size of the Writer's changes, plus changeBytes for each.
// Until Commit, the Writer and its batch hold a small multiple of that in memory.
func (w *Writer) WrittenBytes() int64 { return w.writtenBytes }

// Hash returns the rolling hash of all changes so far, including those of this Writer.
func (w *Writer) Hash() uint64 { return w.s.view.Meta.Hash }

// Roll updates the rolling hash with a change to a record that is stored outside this package, such
// as a lease or an auth record.
func (w *Writer) Roll(parts ...[]byte) { w.s.view.Meta.Roll(parts...) }

// ResetHash restarts the rolling hash from the revision, the compaction revision and parts. All
// members must have the same data at this point, regardless of how they reached it.
func (w *Writer) ResetHash(parts ...[]byte) {
	m := &w.s.view.Meta
	m.Hash = 0
	b := binary.BigEndian.AppendUint64(nil, uint64(m.Revision))
	b = binary.BigEndian.AppendUint64(b, uint64(m.Compacted))
	m.Roll(b)
	m.Roll(parts...)
}

// fail records err, which may be nil, unless there was an earlier one.
func (w *Writer) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}
