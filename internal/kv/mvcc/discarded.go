package mvcc

import (
	"errors"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Discarded is what the compactions of one Writer have made unreadable. It does not delay Prune,
// but the records stay on disk until Close. It is not safe for concurrent use.
type Discarded struct {
	// From and To are the compaction revisions before and after. Invariant: 1 <= From < To.
	From, To int64

	snapshot pebbledb.Snapshot
	// The revisions that Read has yet to visit are those in [offset, end) of the disk queue, and
	// then those in memory up to To.
	offset, end int64
	memory      index.GarbageMerger
}

// reportCompaction calls OnCompaction. Prune must still be excluded, because it deletes the
// records as soon as it sees the new compaction revision.
func (w *Writer) reportCompaction() {
	s := w.s
	from := max(w.storedCompacted, 1) // revision 1 is the empty store
	if w.OnCompaction == nil || s.view.Meta.Compacted <= from {
		return
	}
	w.OnCompaction(func() *Discarded {
		d := &Discarded{
			From: from, To: s.view.Meta.Compacted, snapshot: s.db.NewSnapshot(),
			offset: w.storedFreed, end: s.view.Disk.Freed,
			memory: index.NewGarbageMerger(&s.superseded, &s.tombstones),
		}
		d.memory.SkipUpTo(from) // earlier compactions that have not been pruned
		return d
	})
}

// Read visits the next discarded revisions, of about maxBytes in all, and reports whether more may
// follow. until is the lowest compaction revision that discards the change: for a put, the
// revision that has replaced it. The Change is valid only until visit returns.
func (d *Discarded) Read(
	maxBytes int64, visit func(c Change, until int64),
) (more bool, err error) {
	items, more, err := d.nextItems(maxBytes)
	if err != nil {
		return false, err
	}
	slices.SortFunc(items, func(a, b discardedItem) int { return a.Compare(b.Revision) })
	records, err := record.NewReader(d.snapshot.Reader)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, records.Close()) }()
	var changes record.ChangeBuffer
	for _, item := range items {
		encoded, err := records.Read(item.Revision)
		if err != nil {
			return false, err
		}
		change, err := changes.Decode(item.Revision, encoded)
		if err != nil {
			return false, err
		}
		visit(change, item.until)
	}
	return more, nil
}

type discardedItem struct {
	Revision
	until int64
}

// nextItems takes items of about maxBytes from the queues.
func (d *Discarded) nextItems(maxBytes int64) (items []discardedItem, more bool, err error) {
	add := func(item index.GarbageItem) {
		items = append(items, discardedItem{Revision{Main: item.Main, Sub: item.Sub},
			item.DroppedAt()})
		maxBytes -= item.SizeBytes()
	}
	queue, err := index.NewQueueReader(d.snapshot.Reader)
	if err != nil {
		return nil, false, err
	}
	defer func() { err = errors.Join(err, queue.Close()) }()
	for d.offset < d.end && maxBytes > 0 {
		item, err := queue.Item(d.offset)
		if err != nil {
			return nil, false, err
		}
		d.offset = item.Total
		add(item)
	}
	for maxBytes > 0 {
		item, ok := d.memory.Next()
		if !ok || item.DroppedAt() > d.To {
			return items, false, nil
		}
		add(item)
	}
	return items, true, nil
}

// Attributions visits each revision in [from, to] that has a change, in order. Both bounds must be
// in [d.From, d.To]. The attribution is as in Change, and is valid only until visit returns.
func (d *Discarded) Attributions(
	from, to int64, visit func(revision int64, attribution []byte),
) error {
	last := int64(0)
	db := d.snapshot.Reader
	return record.EachHead(db, from, to+1, func(rev Revision, r record.Record) error {
		if rev.Main != last { // all changes of a revision have the same source
			last = rev.Main
			visit(rev.Main, r.Attribution)
		}
		return nil
	})
}

// Close releases the records.
func (d *Discarded) Close() error { return d.snapshot.Close() }
