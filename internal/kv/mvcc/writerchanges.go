package mvcc

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// Put writes a key. It copies the key, but may keep a reference to a value that is too large to
// cache. Such a value must not be modified before Commit, or at all if it was read before Commit.
func (w *Writer) Put(key, value []byte, lease int64) {
	// Without an event, a value that is too large to cache is referenced only until Commit.
	if len(value) <= index.MaxCachedBytes || w.recordsEvents {
		value = append([]byte{}, value...)
	}
	w.put(key, value, nil, lease)
}

// PutCompressed is like Put, but stores compressed, which is the value as an S2 block. That affects
// neither reads, nor hashes, nor the logical size. The value must never be modified.
func (w *Writer) PutCompressed(key, value, compressed []byte, lease int64) {
	if len(value) == 0 || len(value) > record.MaxCompressedValueBytes {
		compressed = nil // record.Decode would reject the block
	}
	w.put(key, value, compressed, lease)
}

// put adds a revision of a key to the index and the batch. It takes ownership of value.
func (w *Writer) put(key, value, compressed []byte, lease int64) {
	s := w.s
	rev := w.nextRevision()
	s.counts.puts.Add(1)
	s.counts.putBytes.Add(uint64(len(key) + len(value)))
	e := index.NewPut(string(key), rev, &value)
	w.latest = e.Mark()
	old := w.insert(e, lease)
	w.reportResize(e.Key, old, e)
	s.view.Active.CurrentBytes += e.SizeBytes()
	var oldLease int64
	if old != nil {
		oldLease = old.Lease()
		e.Key = old.Key // all revisions of a key share one copy of it
		e.Create = old.Create
		e.Version = old.Version + 1
		w.supersede(old, rev.Main)
	}
	w.moveLease(e.Key, oldLease, lease)
	s.view.Cache.Add(e)
	if w.recordsEvents {
		w.addEvent(e, value, old)
	}
	w.write(rev, record.Record{
		Key: key, Value: value, Compressed: compressed, Create: e.Create, Version: e.Version,
		Lease: lease,
	})
}

// insert adds the entry of a put to the active layer, and sets its history. It returns the entry of
// the existing key, or nil.
func (w *Writer) insert(e *index.Entry, lease int64) (old *index.Entry) {
	previous := w.s.view.Active.Put(e, lease)
	switch {
	case previous == nil:
		// The key is new to this layer. Counting it as created would be wrong if it exists below.
		old = w.findLower(e.Key)
		if old != nil {
			w.s.view.Active.MarkReplaced(e)
		}
		return old
	case previous.Dead():
		return nil
	}
	return previous
}

// DeleteRange deletes the keys in a range and returns their number. If prev is true, it also
// returns the deleted key-value pairs. After an error, Commit fails.
func (w *Writer) DeleteRange(
	key, end []byte, prev bool,
) (deleted int64, prevs []*mvccpb.KeyValue, err error) {
	w.s.counts.deletes.Add(1)
	// The keys are listed first, because a tree must not change while it is iterated.
	var matches []index.Match
	w.ascend(key, end, index.Values(prev), func(e *index.Entry) bool {
		matches = append(matches, e.Latest())
		return true
	})
	if w.err != nil {
		return 0, nil, w.err
	}
	if prev && len(matches) > 0 {
		prevs, err = w.loadPairs(matches)
		if err != nil {
			return 0, nil, err
		}
	}
	for _, m := range matches {
		w.delete(m.Entry)
	}
	return int64(len(matches)), prevs, nil
}

// delete deletes an existing key.
func (w *Writer) delete(old *index.Entry) {
	s := w.s
	rev := w.nextRevision()
	e := s.view.Active.Delete(old, rev)
	w.moveLease(old.Key, old.Lease(), 0)
	w.reportResize(old.Key, old, nil)
	w.supersede(old, rev.Main)
	// A watcher may still start at the compaction revision, so only a compaction at a later
	// revision drops the tombstone.
	w.latest = s.tombstones.Push(rev.Main+1, e)
	if w.recordsEvents {
		w.addEvent(e, nil, old)
	}
	w.write(rev, record.Record{Key: []byte(old.Key), Tombstone: true})
}

// nextRevision allocates the revision of the next change in the current transaction.
func (w *Writer) nextRevision() Revision {
	if w.sub > 0 {
		w.latest.SetFollowed()
	}
	w.s.view.Meta.Revision = w.base + 1
	rev := Revision{Main: w.base + 1, Sub: w.sub}
	w.sub++
	return rev
}

// supersede records that e is replaced by a change of its key at the main revision at.
func (w *Writer) supersede(e *index.Entry, at int64) {
	w.s.superseded.Push(at, e)
	w.s.view.Active.CurrentBytes -= e.SizeBytes()
	if e.Main > w.storedRevision {
		w.keepUnwritten(e)
	}
}

// keepUnwritten keeps the record of a revision that is superseded before it is in Pebble. A later
// command of the same Writer may read that revision.
func (w *Writer) keepUnwritten(e *index.Entry) {
	value := e.CachedValue()
	if value == nil {
		w.fail(assert.Failed("the uncommitted value of revision %+v is in memory", e.Revision()))
		return
	}
	w.s.scratch = record.Append(w.s.scratch[:0], e.Main, record.Record{
		Key: []byte(e.Key), Value: *value, Create: e.Create, Version: e.Version, Lease: e.Lease(),
	})
	w.s.source.Unwritten[e.Revision()] = bytes.Clone(w.s.scratch)
}

// moveLease calls LeaseChanged if the lease of a key has changed.
func (w *Writer) moveLease(key string, from, to int64) {
	if from != to && w.LeaseChanged != nil {
		w.LeaseChanged(key, from, to)
	}
}

// write encodes a record into the batch, and adds it to the logical size and the hash.
func (w *Writer) write(rev Revision, r record.Record) {
	s := w.s
	r.Attribution = w.attribution
	s.scratch = record.AppendHead(s.scratch[:0], rev.Main, r)
	flag, stored := r.StoredValue()
	var buffer [record.KeyBytes]byte
	key := record.AppendKey(buffer[:0], rev)
	// The head and the value are passed separately, so that the value is copied only once.
	value, err := w.batch.SetParts(key, s.scratch, stored)
	w.fail(err)
	// The flag is set only in the batch's copy, because the hash must not depend on compression.
	value[0] |= flag
	sizeBytes := r.SizeBytes()
	s.view.Meta.Bytes += sizeBytes
	w.writtenBytes += sizeBytes + changeBytes
	w.changes++
	s.view.Meta.Roll(key, s.scratch, r.Value)
}

// BumpRevision advances the revision without changing any key. It must be called outside a
// transaction.
func (w *Writer) BumpRevision(by int64) {
	w.s.view.Meta.Revision += by
	w.NextTxn()
}

// Compact makes all revisions below rev unreadable, and subtracts the records that only those
// revisions needed from the logical size.
func (w *Writer) Compact(rev int64) error {
	m := &w.s.view.Meta
	switch {
	case rev <= m.Compacted:
		return ErrCompacted
	case rev > m.Revision:
		return ErrFutureRev
	}
	freed, err := w.s.view.Disk.UpTo(w.s.db.Reader, rev)
	if err != nil {
		w.fail(err) // a local failure must not become the result of the command
		return err
	}
	m.Bytes -= w.s.superseded.Compact(rev)
	m.Bytes -= w.s.tombstones.Compact(rev)
	m.Bytes -= freed - w.s.view.Disk.Freed
	w.s.view.Disk.Freed = freed
	m.Compacted = rev
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(rev))
	m.Roll([]byte("compact"), b[:])
	return nil
}
