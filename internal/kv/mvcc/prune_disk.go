package mvcc

import (
	"errors"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// With a disk index, Prune uses only the disk queue. Its items stay there until all records of
// their removal are deleted, and are deleted again after a restart. The runs need no change: reads
// ignore the compacted revisions that they list, and merges drop them.

// dequeueFromDisk is like unindex, for the disk queue.
func (s *State) dequeueFromDisk(d index.Disk, limit int) (more bool, err error) {
	r := &s.removal
	if d.Dequeued == d.Freed {
		return false, nil
	}
	if !r.fromDisk {
		r.fromDisk = true
		r.queueEnd = d.Dequeued
	}
	q, err := index.NewQueueReader(s.db.Reader)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, q.Close()) }()
	hasMore := func() bool { return r.queueEnd < d.Freed && len(r.list) < s.maxRemoval }
	for n := 0; n < limit && hasMore(); n++ {
		item, err := q.Item(r.queueEnd)
		if err != nil {
			return false, err
		}
		r.list = append(r.list, removedOf(item))
		r.queueEnd = item.Total
		s.counts.pruned.Add(1)
	}
	return hasMore(), nil
}

// trimDiskQueue deletes the items of the completed removal from the disk queue.
func (s *State) trimDiskQueue() error {
	s.mu.RLock()
	d := s.view.Disk // its stored fields change only under s.pruning, which the caller holds
	s.mu.RUnlock()
	b := s.db.NewBatch()
	defer b.Close()
	// An item's key is the offset at which it ends, so the items are those in (Dequeued, queueEnd].
	from := index.AppendQueueKey(nil, d.Dequeued+1)
	to := index.AppendQueueKey(nil, s.removal.queueEnd+1)
	d.Dequeued = s.removal.queueEnd
	if err := b.DeleteRange(from, to); err != nil {
		return err
	}
	if err := d.Write(b); err != nil {
		return err
	}
	if err := b.Commit(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Disk.Dequeued = d.Dequeued
	return nil
}
