package mvcc

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// maxRemoval is the maximum number of revisions that are removed from the index before they are
	// deleted from Pebble.
	maxRemoval = 1 << 18
	// minRangeDeletion is the minimum number of consecutive revisions for which a range deletion is
	// used. Pebble tracks each range tombstone separately and checks it on every read.
	minRangeDeletion = 64
)

// removal holds revisions that have been removed from the index but not yet from Pebble. Pebble
// stores them in revision order, so one range deletion can cover a consecutive run. Pebble's next
// compaction then drops the whole run, and no per-revision tombstones have to be written, stored
// and merged.
type removal struct {
	// list is a sequence of segments, each sorted by revision. Once ready is set, it is a single
	// segment.
	list []removedChange
	// segments holds the start offsets of the segments. Each segment is at least twice as long as
	// the next.
	segments []int
	spare    []removedChange // scratch space for merge
	// ready is true once list is fully sorted and deletion has started.
	ready bool
	// fromDisk is set if the revisions come from the disk queue. queueEnd is then the offset after
	// the last one.
	fromDisk bool
	queueEnd int64
}

// removedChange identifies one change of one key. followed is true if it was not the last change in
// its transaction.
type removedChange struct {
	main     int64
	sub      uint32
	followed bool
}

func (r removedChange) revision() Revision { return Revision{r.main, r.sub} }

// adjacent reports whether next directly follows r, so that no revision can lie between them.
func (r removedChange) adjacent(next removedChange) bool {
	if r.main == next.main {
		return r.sub+1 == next.sub
	}
	return !r.followed && r.main+1 == next.main && next.sub == 0
}

func (r removedChange) compare(o removedChange) int {
	return cmp.Or(cmp.Compare(r.main, o.main), cmp.Compare(r.sub, o.sub))
}

// sort sorts list[from:] into a new segment, and then merges the last segments while they have
// similar lengths. Sorting everything at the end would occupy a core for 50 ms, on all members at
// once.
func (r *removal) sort(from int) {
	if from == len(r.list) {
		return
	}
	slices.SortFunc(r.list[from:], removedChange.compare)
	r.segments = append(r.segments, from)
	for n := len(r.segments); n > 1 &&
		r.segments[n-1]-r.segments[n-2] < 2*(len(r.list)-r.segments[n-1]); n-- {
		r.merge()
	}
}

// merge merges the last two segments.
func (r *removal) merge() {
	n := len(r.segments)
	earlier := r.list[r.segments[n-2]:r.segments[n-1]]
	later := append(r.spare[:0], r.list[r.segments[n-1]:]...)
	r.spare, r.segments = later, r.segments[:n-1]
	for to := len(r.list) - 1; len(later) > 0; to-- {
		last := len(later) - 1
		if n := len(earlier); n > 0 && earlier[n-1].compare(later[last]) > 0 {
			r.list[to], earlier = earlier[n-1], earlier[:n-1]
		} else {
			r.list[to], later = later[last], later[:last]
		}
	}
}

// finish merges all segments and sets ready. Deleting in revision order removes a tombstone only
// after all revisions that it hides, so an interruption cannot resurrect a deleted key.
func (r *removal) finish() {
	for len(r.segments) > 1 {
		r.merge()
	}
	r.ready = true
}

// runLength returns the length of the run of consecutive revisions at the front of list.
func runLength(list []removedChange) int {
	n := 1
	for n < len(list) && list[n-1].adjacent(list[n]) {
		n++
	}
	return n
}

// deletionsFor returns the number of batch operations that deleteRuns uses for all of list.
func deletionsFor(list []removedChange) (deletions int) {
	for len(list) > 0 {
		n := runLength(list)
		if list = list[n:]; n >= minRangeDeletion {
			n = 1
		}
		deletions += n
	}
	return deletions
}

// deleteRuns adds the deletion of a prefix of list to the batch, with about limit operations, and
// returns the length of that prefix. A run shorter than minRangeDeletion is deleted one revision at
// a time.
func deleteRuns(b pebbledb.Batch, list []removedChange, limit int) (n int, err error) {
	var from, to [recordKeyBytes]byte
	for deletions := 0; deletions < limit && n < len(list); {
		run := list[n : n+runLength(list[n:])]
		n += len(run)
		if last := run[len(run)-1]; len(run) >= minRangeDeletion {
			err := b.DeleteRange(appendRecordKey(from[:0], run[0].revision()),
				appendRecordKey(to[:0], Revision{last.main, last.sub + 1}))
			if err != nil {
				return 0, err
			}
			deletions++
			continue
		}
		for _, one := range run {
			if err := b.Delete(appendRecordKey(from[:0], one.revision())); err != nil {
				return 0, err
			}
		}
		deletions += len(run)
	}
	return n, nil
}

// deleteRemoved deletes the first revisions of s.removal from Pebble, with about limit operations.
func (s *State) deleteRemoved(limit int) error {
	b := s.db.NewBatch()
	defer b.Close()
	list := s.removal.list
	if !s.summarized.less(list[0].revision()) {
		n, err := s.pruneSummaries(b, list, limit, s.removal.fromDisk)
		if err != nil {
			return err
		}
		list, limit = list[:n], math.MaxInt // pruneSummaries has applied the limit
	}
	n, err := deleteRuns(b, list, limit)
	if err != nil {
		return err
	}
	s.removal.list = s.removal.list[n:]
	return b.Commit()
}

// Prune performs one step of removing compacted revisions. It removes up to limit revisions from
// the index or, once that phase is done, deletes revisions from Pebble with about limit operations.
// It reports whether work remains. It blocks the Writer while it changes the index.
func (s *State) Prune(limit int) (more bool, err error) {
	s.mu.RLock()
	awaitsSpill := s.isLayered() && s.disk.dequeued == s.disk.freed && s.prunableInMemoryLocked()
	aborted := s.aborted
	s.mu.RUnlock()
	if awaitsSpill {
		// Work remains even if another goroutine has just finished the spill.
		_, err := s.Spill()
		return err == nil && !aborted, err
	}
	if more, err = s.pruneStep(limit); err != nil {
		return false, fmt.Errorf("failed to delete compacted revisions: %w", err)
	}
	return more, nil
}

func (s *State) pruneStep(limit int) (more bool, err error) {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	s.mu.RLock()
	disk, layered := s.disk, s.isLayered()
	s.mu.RUnlock()
	r := &s.removal
	if !r.ready {
		from := len(r.list)
		if !layered {
			more = s.unindex(limit)
		} else if more, err = s.dequeueFromDisk(disk, limit); err != nil {
			return false, err
		}
		r.sort(from)
		if more {
			return true, nil
		}
		if len(r.list) == 0 {
			_, done := s.Pruned()
			return !done, nil // a layer may have been frozen since Prune looked
		}
		if r.finish(); len(r.list) > limit {
			return true, nil
		}
	}
	if err := s.deleteRemoved(limit); err != nil {
		return false, err
	}
	if len(r.list) > 0 {
		return true, nil
	}
	if r.fromDisk {
		if err := s.trimDiskQueue(disk); err != nil {
			return false, err
		}
	}
	*r = removal{}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removing = false
	return s.prunableLocked(), nil
}

// unindex moves up to limit revisions from the index to s.removal, and reports whether it should be
// called again.
func (s *State) unindex(limit int) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.publishLayerBytesLocked()
	at := s.meta.compacted
	before := len(s.removal.list)
	defer func() { s.counts.pruned.Add(uint64(len(s.removal.list) - before)) }()
	for range limit {
		d, ok := s.superseded.next(at)
		if !ok {
			d, ok = s.tombstones.next(at)
		}
		if !ok {
			return false
		}
		s.compactKey(d.key, at)
		s.removal.list = append(s.removal.list, d.removed())
		s.removing = true
	}
	return s.prunableLocked() && len(s.removal.list) < s.maxRemoval
}

// prunableLocked reports whether the index still contains compacted revisions.
func (s *State) prunableLocked() bool {
	return s.disk.dequeued < s.disk.freed || s.prunableInMemoryLocked()
}

func (s *State) prunableInMemoryLocked() bool {
	return s.superseded.pending(s.meta.compacted) || s.tombstones.pending(s.meta.compacted)
}

// compactKey removes from the index all revisions of a key that a compaction at the given revision
// drops. Further calls for the same key do nothing. The active layer must be the only one.
func (s *State) compactKey(key string, at int64) {
	e, in := s.find(key)
	switch {
	case e == nil:
	case e.dead() && e.main < at: // a tombstone at exactly the compaction revision is kept
		in.remove(key)
		s.keyBytes -= int64(len(key))
	default:
		if rest := e.olderFrom(at); len(rest) < len(e.older()) {
			s.setOlder(in, e, append([]olderRevision(nil), rest...))
		}
	}
}

// setOlder replaces an entry of a tree with one that has the given older revisions.
func (s *State) setOlder(in *tree, e *entry, older []olderRevision) {
	n := e.copyWith(older)
	in.set(n)
	s.cache.move(e, n)
}
