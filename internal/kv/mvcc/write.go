package mvcc

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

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
	// latest points to the flags of the transaction's last change, so that the next change can set
	// followedBit there. The pointer is valid only until that next change, which therefore uses it
	// first.
	latest *uint32
	// written is the latest revision in Pebble. Later revisions are in batch.
	written int64
	// compacted and freed are the values of meta.compacted and diskIndex.freed in Pebble.
	compacted, freed int64
	err              error
	writtenBytes     int64
	changes          int64
	// lowerKey and lower are the argument and the result of the last call of findLower. A
	// transaction often compares a key, and then writes it.
	lowerKey string
	lower    *entry
	// record is true if changes are recorded as events.
	record         bool
	events         []Event
	recordPrevious bool // see RecordPrevious
	// attribution is stored with each change. attributionText is a copy for recorded events.
	attribution     []byte
	attributionText string
	// UsageChanged, if set, is called for every put and delete with its effect. It must not call
	// the Writer.
	UsageChanged func(key string, change Usage)
	// LeaseChanged, if set, is called whenever the lease of a key changes from old to new, where 0
	// means no lease. It must not call the Writer. It may retain key.
	LeaseChanged func(key string, old, new int64)
}

// Begin starts a Writer that adds its records to batch.
func (s *State) Begin(batch pebbledb.Batch) *Writer {
	s.mu.Lock()
	return s.writer(batch)
}

func (s *State) writer(batch pebbledb.Batch) *Writer {
	return &Writer{
		s: s, batch: batch, base: s.meta.revision, written: s.meta.revision,
		compacted: s.meta.compacted, freed: s.disk.freed,
	}
}

// Record makes the Writer record its changes for Events. expected estimates their number.
func (w *Writer) Record(expected int) { w.record, w.events = true, make([]Event, 0, expected) }

// RecordPrevious adds the previous pair to the recorded events if its value is cached. Once it has
// been replaced, only Pebble has the value.
func (w *Writer) RecordPrevious() { w.recordPrevious = true }

// Attribute sets the attribution of subsequent changes, which may be empty. It does not count
// toward the logical size. The caller must not modify source until the next call.
func (w *Writer) Attribute(source []byte) {
	w.attribution = source
	if w.record && w.attributionText != string(source) {
		w.attributionText = string(source)
	}
}

// addEvent records that e has replaced old, which may be nil.
func (w *Writer) addEvent(e *entry, value []byte, old *entry) {
	event := Event{Revision: e.revision(), Deleted: e.dead(), Attribution: w.attributionText}
	if previous := w.previousValue(old); previous == nil {
		event.KV = e.keyValue(value)
	} else {
		pairs := new([2]mvccpb.KeyValue) // one allocation, and one copy of the key
		event.KV, event.Previous = &pairs[0], &pairs[1]
		e.fill(event.KV, value)
		old.fillMetadata(event.Previous)
		event.Previous.Key, event.Previous.Value = event.KV.Key, *previous
	}
	w.events = append(w.events, event)
}

// previousValue returns the value of Event.Previous for a change that replaces old, or nil.
func (w *Writer) previousValue(old *entry) *[]byte {
	if !w.recordPrevious || old == nil || old.sized&valueBits > maxCachedBytes {
		return nil
	}
	if old.main > w.base { // an event's previous pair is the one before its transaction
		return nil
	}
	return old.value.Load()
}

// Events returns the changes made since Record was called, in order. The events are immutable and
// may be retained.
func (w *Writer) Events() []Event { return w.events }

// Commit writes the batch, including any records that the caller added, and makes the changes
// visible. After an error, the State must not be used.
func (w *Writer) Commit() error {
	defer w.end()
	if err := w.writeBatch(); err != nil {
		w.discard()
		return err
	}
	s := w.s
	if clear(s.unwritten); w.visible != nil {
		s = w.visible
		s.publish(w.s)
	} else {
		s.publishCountsLocked()
	}
	s.bytes.Store(s.meta.bytes)
	s.cache.markCommitted()
	s.owedBytes += keepUpFactor * w.writtenBytes
	s.mergeDebtBytes.Add(mergeBytesPerChange * w.changes)
	return nil
}

func (w *Writer) writeBatch() error {
	if w.err != nil {
		return w.err
	}
	if err := w.s.meta.write(w.batch); err != nil {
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
// database, and the State must not be used afterwards.
func (w *Writer) Abort() error {
	w.discard()
	w.end()
	return nil
}

// discard keeps a waiting Prune or Spill from acting on changes that were never written.
func (w *Writer) discard() {
	w.s.meta.compacted, w.s.disk.freed = w.compacted, w.freed
	w.s.aborted = true
}

// CheckRevision returns an error if rev is a future or compacted revision.
func (w *Writer) CheckRevision(rev int64) error {
	switch {
	case rev > w.s.meta.revision:
		return ErrFutureRev
	case rev > 0 && rev < w.s.meta.compacted:
		return ErrCompacted
	}
	return nil
}

// NextTxn ends the current transaction. Subsequent changes belong to a new revision.
func (w *Writer) NextTxn() {
	w.base, w.sub = w.s.meta.revision, 0
}

// Revision returns the revision of the current transaction, or the latest revision if the
// transaction has changed nothing.
func (w *Writer) Revision() int64 { return w.s.meta.revision }

// changeBytes estimates the memory of a change besides its record: an index entry and an event.
const changeBytes = 256

// WrittenBytes returns the uncompressed size of the Writer's changes, plus changeBytes for each.
// Until Commit, the Writer and its batch hold a small multiple of that in memory.
func (w *Writer) WrittenBytes() int64 { return w.writtenBytes }

// Hash returns the rolling hash of all changes so far, including those of this Writer.
func (w *Writer) Hash() uint64 { return w.s.meta.hash }

// Get returns the current key-value pair, or nil if the key does not exist. The caller may retain
// the value.
func (w *Writer) Get(key []byte) (*mvccpb.KeyValue, error) {
	e := w.find(key)
	if e == nil {
		return nil, w.err
	}
	return w.load(e)
}

// find returns the entry of an existing key, or nil. If the disk index cannot be read, the result
// is nil and Commit fails, so no decision that is based on it takes effect.
func (w *Writer) find(key []byte) *entry {
	e := w.s.live.get(string(key))
	if e != nil || !w.s.isLayered() || w.s.dead.get(string(key)) != nil {
		return e
	}
	return w.findLower(string(key))
}

// findLower is like find, for a key that the active layer lacks.
func (w *Writer) findLower(key string) *entry {
	s := w.s
	if !s.isLayered() {
		return nil
	}
	if key == w.lowerKey {
		return w.lower
	}
	var e *entry
	if s.frozen != nil {
		e, _ = s.frozen.find(key)
	}
	if e == nil {
		var err error
		e, err = s.disk.find(s.db.Reader, s.cache, key, s.meta.revision)
		w.fail(err)
	}
	if e != nil && e.dead() {
		e = nil
	}
	w.lowerKey, w.lower = key, e
	return e
}

// ascend calls visit for the existing keys in a range, in order, until it returns false. After an
// error, Commit fails.
func (w *Writer) ascend(key, end []byte, withValues bool, visit func(*entry) bool) {
	if len(end) > 0 {
		w.fail(w.s.ascendExisting(intervalOf(key, end), withValues, visit))
	} else if e := w.find(key); e != nil {
		visit(e)
	}
}

func (w *Writer) load(e *entry) (*mvccpb.KeyValue, error) {
	if value := e.value.Load(); value != nil {
		return e.keyValue(*value), nil
	}
	p := plan{cache: w.s.cache, from: w.s.db.Reader, matches: []match{{e, e.revision()}}}
	kvs, err := p.fetch(context.Background())
	if err != nil {
		return nil, err
	}
	return kvs[0], nil
}

// ReadMetadata sets the revisions, the version and the lease of kv to those of a key, if it exists.
func (w *Writer) ReadMetadata(key []byte, kv *mvccpb.KeyValue) {
	w.s.counts.ranges.Add(1)
	if e := w.find(key); e != nil {
		e.fillMetadata(kv)
	}
}

// Exists reports whether the key currently exists.
func (w *Writer) Exists(key []byte) bool { return w.find(key) != nil }

// Lease returns the lease ID of the key, or 0 if the key has no lease or does not exist.
func (w *Writer) Lease(key []byte) int64 {
	if e := w.find(key); e != nil {
		return e.lease()
	}
	return 0
}

// change allocates the revision of the next change in the current transaction.
func (w *Writer) change() Revision {
	if w.sub > 0 {
		*w.latest |= followedBit
	}
	w.s.meta.revision = w.base + 1
	rev := Revision{Main: w.base + 1, Sub: w.sub}
	w.sub++
	return rev
}

// Put writes a key. It copies the key, and also the value unless the value is too large to cache. A
// large value must not be modified before Commit, or at all if it was read before Commit.
func (w *Writer) Put(key, value []byte, lease int64) {
	// Without an event, a value that is too large to cache is referenced only until Commit.
	if len(value) <= maxCachedBytes || w.record {
		value = append([]byte{}, value...)
	}
	w.put(key, value, nil, lease)
}

// PutCompressed is like Put, but stores compressed, which is the value as an S2 block. That affects
// neither reads, nor hashes, nor the logical size. The value must never be modified.
func (w *Writer) PutCompressed(key, value, compressed []byte, lease int64) {
	if len(value) == 0 || len(value) > maxCompressedValueBytes {
		compressed = nil
	}
	w.put(key, value, compressed, lease)
}

func (w *Writer) put(key, value, compressed []byte, lease int64) {
	s, rev := w.s, w.change()
	s.counts.puts.Add(1)
	s.counts.putBytes.Add(uint64(len(key) + len(value)))
	e := &entry{
		key: string(key), main: rev.Main, sub: rev.Sub, create: rev.Main, version: 1,
		sized: uint32(len(value)),
	}
	e.value.Store(&value)
	w.latest = &e.sized
	old := w.insert(e, lease)
	w.resize(e.key, old, e)
	s.currentBytes += e.sizeBytes()
	var oldLease int64
	if old != nil {
		oldLease = old.lease()
		e.key, e.create, e.version = old.key, old.create, old.version+1
		w.supersede(old, rev.Main)
	}
	w.moveLease(e.key, oldLease, lease)
	s.cache.add(e)
	if w.record {
		w.addEvent(e, value, old)
	}
	w.write(rev, record{
		key: key, value: value, compressed: compressed, create: e.create, version: e.version,
		lease: lease,
	})
}

// insert adds the entry of a put to the active layer, and sets its history. It returns the entry of
// the existing key, or nil.
func (w *Writer) insert(e *entry, lease int64) (old *entry) {
	s := w.s
	// One search both inserts e and finds the old entry. Completing e afterwards is safe, because
	// readers cannot see it before Commit.
	old = s.live.set(e)
	if old != nil {
		e.more = old.withOlder(lease)
		return old
	}
	if deleted := s.dead.get(e.key); deleted != nil {
		e.key, e.more = deleted.key, deleted.withOlder(lease)
		s.dead.remove(deleted.key)
		return nil
	}
	if lease != 0 {
		e.more = &history{lease: lease}
	}
	s.keyBytes += int64(len(e.key))
	old = w.findLower(e.key)
	if old != nil {
		s.replaced.set(e)
	}
	return old
}

// delete deletes an existing key.
func (w *Writer) delete(old *entry) {
	s, rev := w.s, w.change()
	e := &entry{key: old.key, main: rev.Main, sub: rev.Sub, sized: deadBit}
	if s.live.remove(old.key) != nil {
		e.more = old.withOlder(0)
	} else { // it is in a lower layer
		s.keyBytes += int64(len(e.key))
		s.replaced.set(e)
	}
	s.dead.set(e)
	w.moveLease(old.key, old.lease(), 0)
	w.resize(old.key, old, nil)
	w.supersede(old, rev.Main)
	r := record{key: []byte(old.key), tombstone: true}
	w.latest = s.tombstones.add(rev.Main+1, rev, e.sized, e.key, r.sizeBytes())
	if w.record {
		w.addEvent(e, nil, old)
	}
	w.write(rev, r)
}

// DeleteRange deletes the keys in a range and returns their number. If prev is true, it also
// returns the deleted key-value pairs.
func (w *Writer) DeleteRange(
	key, end []byte, prev bool,
) (deleted int64, prevs []*mvccpb.KeyValue, err error) {
	w.s.counts.deletes.Add(1)
	p := plan{cache: w.s.cache, readers: w.s.readers, from: w.s.db.Reader, unwritten: w.s.unwritten}
	w.ascend(key, end, prev, func(e *entry) bool {
		p.matches = append(p.matches, match{e, e.revision()})
		return true
	})
	if w.err != nil {
		return 0, nil, w.err
	}
	if prev && len(p.matches) > 0 {
		if prevs, err = p.fetch(context.Background()); err != nil {
			return 0, nil, err
		}
	}
	for _, m := range p.matches {
		w.delete(m.entry)
	}
	return int64(len(p.matches)), prevs, nil
}

func (w *Writer) moveLease(key string, old, new int64) {
	if old != new && w.LeaseChanged != nil {
		w.LeaseChanged(key, old, new)
	}
}

// Roll updates the rolling hash with a change to a record that is stored outside this package, such
// as a lease or an auth record.
func (w *Writer) Roll(parts ...[]byte) { w.s.meta.roll(parts...) }

// ResetHash restarts the rolling hash from the revision, the compaction revision and parts. All
// members must have the same data at this point, regardless of how they reached it.
func (w *Writer) ResetHash(parts ...[]byte) {
	m := &w.s.meta
	m.hash = 0
	b := binary.BigEndian.AppendUint64(nil, uint64(m.revision))
	m.roll(binary.BigEndian.AppendUint64(b, uint64(m.compacted)))
	m.roll(parts...)
}

// supersede records that e is replaced by a newer revision of its key.
func (w *Writer) supersede(e *entry, at int64) {
	w.s.superseded.add(at, e.revision(), e.sized, e.key, e.sizeBytes())
	w.s.currentBytes -= e.sizeBytes()
	if e.main > w.written {
		// The record is not in Pebble yet, so keep it for this Writer, which is its only possible
		// reader.
		w.s.scratch = appendRecord(w.s.scratch[:0], e.main, record{
			key: []byte(e.key), value: *e.value.Load(), create: e.create, version: e.version,
			lease: e.lease(),
		})
		w.s.unwritten[e.revision()] = bytes.Clone(w.s.scratch)
	}
}

// write encodes a record into the batch.
func (w *Writer) write(rev Revision, r record) {
	s := w.s
	r.attribution = w.attribution
	s.scratch = appendRecordHead(s.scratch[:0], rev.Main, r)
	flag, stored := r.storedValue()
	var buffer [recordKeyBytes]byte
	key := appendRecordKey(buffer[:0], rev)
	value, err := w.batch.SetParts(key, s.scratch, stored)
	value[0] |= flag // only in the batch, because the hash must not depend on compression
	sizeBytes := r.sizeBytes()
	s.meta.bytes += sizeBytes
	w.writtenBytes += sizeBytes + changeBytes
	w.changes++
	s.meta.roll(key, s.scratch, r.value)
	w.fail(err)
}

func (w *Writer) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

// BumpRevision advances the revision without changing any key. It must be called outside a
// transaction.
func (w *Writer) BumpRevision(by int64) {
	w.s.meta.revision += by
	w.NextTxn()
}

// Compact makes all revisions below rev unreadable, and subtracts the records that only those
// revisions needed from the logical size.
func (w *Writer) Compact(rev int64) error {
	m := &w.s.meta
	switch {
	case rev <= m.compacted:
		return ErrCompacted
	case rev > m.revision:
		return ErrFutureRev
	}
	freed, err := w.s.disk.upTo(w.s.db.Reader, rev)
	if err != nil {
		w.fail(err) // a local failure must not become the result of the command
		return err
	}
	m.bytes -= w.s.superseded.compact(rev) + w.s.tombstones.compact(rev) + freed - w.s.disk.freed
	m.compacted, w.s.disk.freed = rev, freed
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(rev))
	m.roll([]byte("compact"), b[:])
	return nil
}
