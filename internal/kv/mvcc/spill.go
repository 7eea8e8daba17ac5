package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// The index of the history may take minHistoryIndexBytes, or revisionsPerKey revisions for each
	// key if that is more. Open reads that part of the history, so this also limits its duration.
	minHistoryIndexBytes = 256 << 20
	revisionsPerKey      = 2
	// spillStepBytes is the approximate memory of the revisions that one call of Spill indexes.
	spillStepBytes = 512 << 10
	// forgetStep is the number of revisions that Spill removes from memory while it blocks writes.
	forgetStep = 128
)

// historyMemoryLocked estimates the memory that the index of the history takes, and its limit.
func (s *State) historyMemoryLocked() (usedBytes, limitBytes int64) {
	deletedKeys := s.tombstones.total - s.tombstones.dequeued
	usedBytes = int64(s.superseded.len()+s.tombstones.len())*indexRevisionBytes + deletedKeys
	limitBytes = max(minHistoryIndexBytes, int64(s.live.Len())*revisionsPerKey*indexRevisionBytes)
	return usedBytes, min(limitBytes, cmp.Or(s.historyIndexBytes, limitBytes))
}

// SpillDue reports whether Spill has work, and whether that work is falling behind the writes. It
// is safe for concurrent use.
func (s *State) SpillDue() (due, urgent bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	// Prune deletes the items of the in-memory queues only while there is no disk index.
	if s.unindexed != nil || s.disk.horizon == 0 && (s.removing || s.prunableLocked()) {
		return false, false
	}
	// Spilling continues well below the limit, because every flush with a part of the disk index
	// makes Pebble rewrite more of that index.
	used, limit := s.historyMemoryLocked()
	return used > limit || s.spilling && used > limit/2, used > limit
}

// Spill moves the oldest part of the in-memory index of the history to disk if that is due, and
// reports whether it did. Memory then holds what a compaction at the new horizon would leave. Spill
// blocks Prune and BeginLong, and the Writer only briefly.
func (s *State) Spill() (spilled bool, err error) {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	if due, _ := s.SpillDue(); !due {
		return false, nil
	}
	last, err := Newest(s.db) // after Writer.Abort, memory is ahead of the database
	if err != nil {
		return false, err
	}
	return true, s.spill(last)
}

// spill advances the horizon by one step, at most to the revision last.
func (s *State) spill(last int64) error {
	s.mu.RLock()
	d := s.disk
	_, limit := s.historyMemoryLocked()
	s.mu.RUnlock()
	records, horizon, err := s.recordsToSpill(d.horizon+1, last, min(spillStepBytes, limit/2))
	if err != nil {
		return fmt.Errorf("failed to read the revisions for the disk index: %w", err)
	}
	s.mu.RLock()
	items := s.tombstones.appendUpTo(s.superseded.appendUpTo(nil, horizon), horizon+1)
	s.mu.RUnlock()
	slices.SortStableFunc(items, func(a, b garbageItem) int { return cmp.Compare(a.at, b.at) })
	d.horizon = horizon
	if err := d.add(s.db, records, items); err != nil {
		return fmt.Errorf("failed to write the disk index: %w", err)
	}
	s.advanceHorizon(d)
	for part := range slices.Chunk(items, forgetStep) {
		s.mu.Lock()
		for _, item := range part {
			s.forget(item.key, horizon)
		}
		s.mu.Unlock()
	}
	return nil
}

// errStepFull ends the scan of recordsToSpill.
var errStepFull = errors.New("the step is full")

// recordsToSpill returns the records of the revisions from first to horizon, which is at most last.
func (s *State) recordsToSpill(
	first, last, maxBytes int64,
) (list []loadedRecord, horizon int64, err error) {
	err = eachHead(s.db, first, last+1, func(rev Revision, r record) error {
		if maxBytes < 0 && rev.Main > horizon {
			return errStepFull
		}
		list, horizon = appendLoaded(list, rev, r), rev.Main
		maxBytes -= indexRevisionBytes + int64(len(r.key))
		return nil
	})
	if errors.Is(err, errStepFull) {
		return list, horizon, nil
	}
	return list, last, err
}

// add writes records to the disk index and items to its queue, in one batch with d.
func (d *diskIndex) add(db *pebble.DB, records []loadedRecord, items []garbageItem) error {
	b := db.NewBatch()
	defer b.Close()
	var key, value []byte
	for _, item := range items {
		d.total += item.sizeBytes()
		key, value = appendQueueKey(key[:0], d.total), appendQueueValue(value[:0], item)
		if err := b.Set(key, value, nil); err != nil {
			return err
		}
	}
	for _, r := range records {
		key, value = appendDiskKey(key[:0], r.key, r.revision()), appendDiskValue(value[:0], r.entry)
		if err := b.Set(key, value, nil); err != nil {
			return err
		}
	}
	if err := d.write(b); err != nil {
		return err
	}
	return b.Commit(pebble.NoSync)
}

// advanceHorizon makes d the current disk index, and discards the items that it took over.
func (s *State) advanceHorizon(d diskIndex) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A compaction may have been applied since d was copied.
	uncompacted := s.disk.total - s.disk.freed +
		s.superseded.discard(d.horizon) + s.tombstones.discard(d.horizon+1)
	d.freed = d.total - uncompacted
	used, limit := s.historyMemoryLocked()
	s.disk, s.spilling = d, used > limit/2
}

// forget removes from memory the revisions of a key that reads from the horizon onward do not need.
func (s *State) forget(key string, horizon int64) {
	e, in := s.find(key)
	switch {
	case e == nil:
	case e.dead() && e.main <= horizon:
		in.remove(key)
	default:
		rest := e.olderFrom(horizon, horizon+1)
		if len(rest) == len(e.older()) {
			return
		}
		// Every step would copy the long list of a frequently written key. Its array is freed when
		// it is outgrown, or when the list has become short.
		if len(rest) < forgetStep {
			rest = append([]olderRevision(nil), rest...)
		}
		s.setOlder(in, e, rest)
	}
}
