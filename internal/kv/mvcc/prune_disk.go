package mvcc

import "errors"

// With a disk index, Prune uses only the disk queue. Its items stay there until all records of
// their removal are deleted, and are deleted again after a restart. The runs need no change: reads
// ignore the compacted revisions that they list, and merges drop them.

// dequeueFromDisk is like unindex, for the disk queue.
func (s *State) dequeueFromDisk(d diskIndex, limit int) (more bool, err error) {
	r := &s.removal
	if d.dequeued == d.freed {
		return false, nil
	}
	if !r.fromDisk {
		r.fromDisk, r.queueEnd = true, d.dequeued
	}
	q, err := newQueueReader(s.db.Reader)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, q.Close()) }()
	for more = true; more && limit > 0; limit-- {
		item, err := q.item(r.queueEnd)
		if err != nil {
			return false, err
		}
		r.list, r.queueEnd = append(r.list, item.removed()), item.total
		s.counts.pruned.Add(1)
		more = r.queueEnd < d.freed && len(r.list) < s.maxRemoval
	}
	return more, nil
}

// trimDiskQueue deletes the items of the completed removal from the disk queue.
func (s *State) trimDiskQueue(d diskIndex) error {
	b := s.db.NewBatch()
	defer b.Close()
	from, to := appendQueueKey(nil, d.dequeued+1), appendQueueKey(nil, s.removal.queueEnd+1)
	d.dequeued = s.removal.queueEnd
	if err := errors.Join(b.DeleteRange(from, to), d.write(b)); err != nil {
		return err
	}
	if err := b.Commit(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disk.dequeued = d.dequeued
	return nil
}
