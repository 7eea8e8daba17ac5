package mvcc

import (
	"fmt"
	"math"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// Prune performs one step of removing compacted revisions. It removes up to limit revisions from
// the index or, once that phase is done, deletes revisions from Pebble with about limit operations.
// It reports whether work remains. It blocks the Writer while it changes the index.
func (s *State) Prune(limit int) (more bool, err error) {
	s.mu.RLock()
	awaitsSpill := s.pruneAwaitsSpillLocked()
	aborted := s.aborted
	s.mu.RUnlock()
	if awaitsSpill {
		if _, err := s.Spill(); err != nil {
			return false, err
		}
		// Work remains even if another goroutine has just finished the spill. After an aborted
		// Writer, however, Spill makes no progress.
		return !aborted, nil
	}
	more, err = s.pruneStep(limit)
	if err != nil {
		return false, fmt.Errorf("failed to delete compacted revisions: %w", err)
	}
	return more, nil
}

// pruneAwaitsSpillLocked reports whether all remaining compacted revisions are in layers that must
// move to disk first.
func (s *State) pruneAwaitsSpillLocked() bool {
	diskIsPruned := s.view.Disk.Dequeued == s.view.Disk.Freed
	return s.view.IsLayered() && diskIsPruned && s.prunableInMemoryLocked()
}

// pruneStep advances the current removal, which has three phases: it collects revisions from the
// queues, deletes their records, and is then forgotten.
func (s *State) pruneStep(limit int) (more bool, err error) {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	r := &s.removal
	if !r.ready {
		more, err = s.collectRemoved(limit)
		if err != nil {
			return false, err
		}
		if more {
			return true, nil
		}
		if len(r.list) == 0 {
			_, done := s.Pruned()
			return !done, nil // a layer may have been frozen since Prune looked
		}
		r.finish()
		if assert.Enabled() {
			s.mu.RLock()
			compacted := s.view.Meta.Compacted
			horizon := s.view.Disk.Horizon
			s.mu.RUnlock()
			checkRemoval(r.list, compacted, horizon)
		}
		if len(r.list) > limit {
			return true, nil // sorting was enough for one step
		}
	}
	if err := s.deleteRemoved(limit); err != nil {
		return false, err
	}
	if len(r.list) > 0 {
		return true, nil
	}
	if r.fromDisk {
		if err := s.trimDiskQueue(); err != nil {
			return false, err
		}
	}
	*r = removal{}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removing = false
	return s.prunableLocked(), nil
}

// collectRemoved adds up to limit revisions to s.removal, and reports whether it should be called
// again. The caller holds s.pruning, so no layer is frozen meanwhile.
func (s *State) collectRemoved(limit int) (more bool, err error) {
	s.mu.RLock()
	disk := s.view.Disk
	layered := s.view.IsLayered()
	s.mu.RUnlock()
	from := len(s.removal.list)
	if layered {
		more, err = s.dequeueFromDisk(disk, limit)
	} else {
		more = s.unindex(limit)
	}
	s.removal.sort(from)
	return more, err
}

// unindex moves up to limit revisions from the index to s.removal, and reports whether it should be
// called again.
func (s *State) unindex(limit int) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.publishLayerBytesLocked()
	at := s.view.Meta.Compacted
	for range limit {
		// Puts come first. If a removal ends early, it thus never has a tombstone without the puts
		// that it hides.
		item, ok := s.superseded.Next(at)
		if !ok {
			item, ok = s.tombstones.Next(at)
		}
		if !ok {
			return false
		}
		s.view.CompactKey(item.Key, at)
		s.removal.list = append(s.removal.list, removedOf(item))
		s.removing = true
		s.counts.pruned.Add(1)
	}
	return s.prunableLocked() && len(s.removal.list) < s.maxRemoval
}

// prunableLocked reports whether any garbage queue still contains compacted revisions.
func (s *State) prunableLocked() bool {
	return s.view.Disk.Dequeued < s.view.Disk.Freed || s.prunableInMemoryLocked()
}

func (s *State) prunableInMemoryLocked() bool {
	return s.superseded.Pending(s.view.Meta.Compacted) ||
		s.tombstones.Pending(s.view.Meta.Compacted)
}

// Pruned returns the compaction revision, and whether all compacted revisions have been removed. It
// is safe for concurrent use.
func (s *State) Pruned() (compacted int64, done bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	at := s.view.Meta.Compacted
	return at, !s.removing && !s.prunableLocked()
}

// deleteRemoved deletes the first revisions of s.removal from Pebble, with about limit operations.
func (s *State) deleteRemoved(limit int) error {
	b := s.db.NewBatch()
	defer b.Close()
	list := s.removal.list
	if s.isSummarized(list[0]) {
		// Open trusts the summaries, so they must lose a revision in the same batch as its record.
		n, err := s.pruneSummaries(b, list, limit)
		if err != nil {
			return err
		}
		list = list[:n]
		limit = math.MaxInt // pruneSummaries has applied the limit
	}
	n, err := deleteRevisions(b, list, limit)
	if err != nil {
		return err
	}
	if err := b.Commit(); err != nil {
		// The revisions stay in the list. If a retry skipped them, it could delete a tombstone
		// without the puts that it hides.
		return err
	}
	s.removal.list = s.removal.list[n:]
	return nil
}
