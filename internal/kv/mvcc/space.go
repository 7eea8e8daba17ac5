package mvcc

import (
	"cmp"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// The work on the disk index follows the rule of package disk. No read or write depends on
// that work, so a denial costs only memory and speed:
//
//	denied     consequence
//	a layer    it stays in memory, and its compacted revisions cannot be pruned
//	a merge    its output is deleted; the newer runs are still merged
//
// Denied work is not due until RetrySpill.

// denials holds the work that has lacked disk space. State.mu guards it.
type denials struct {
	// layer and merge wrap disk.ErrInsufficient, or are nil.
	layer, merge error
	// firstMergeable is the position after the oldest run of the newest denied merge, or 0.
	firstMergeable int
}

// SpillDenial returns an error that wraps disk.ErrInsufficient if any work of Spill waits for
// disk space. It is safe for concurrent use.
func (s *State) SpillDenial() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return cmp.Or(s.denied.layer, s.denied.merge)
}

// PruneDenial is like SpillDenial, but only for a denial that keeps Prune from making progress.
func (s *State) PruneDenial() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.pruneAwaitsSpillLocked() {
		return nil
	}
	return s.denied.layer
}

// RetrySpill makes denied work due again. It is safe for concurrent use.
func (s *State) RetrySpill() {
	if s.SpillDenial() == nil {
		return // without excluding the readers
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied = denials{}
}

// checkSpace checks that a job that has written writtenBytes may write moreBytes.
func (s *State) checkSpace(moreBytes, writtenBytes int64) error {
	return s.db.CheckSpace(moreBytes, writtenBytes, s.db.Flush)
}

// newRunJob returns the job that writes a run. Its steps count their input, most of which may be
// dropped or compressed, so the job measures its output instead.
func (s *State) newRunJob(id uint64) *disk.Job {
	return &disk.Job{Check: func(moreBytes, _ int64) error {
		if s.db.FitsEasily(moreBytes) {
			return nil
		}
		writtenBytes, err := s.db.DiskBytes(keyrun.Bounds(id))
		if err != nil {
			return index.WrapError(err)
		}
		return s.checkSpace(moreBytes, writtenBytes)
	}}
}

// denyLayer records that writing a layer lacks disk space.
func (s *State) denyLayer(denial error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied.layer = denial
}

// denyMerge records that the merge whose oldest run is at the position first lacks disk space.
func (s *State) denyMerge(first int, denial error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied.merge = denial
	s.denied.firstMergeable = max(s.denied.firstMergeable, first+1)
}

// checkLayerSpace checks that the active layer fits on the disk. writtenBytes is the earlier output
// of the same job.
func (s *State) checkLayerSpace(writtenBytes int64) error {
	s.mu.RLock()
	rawBytes := s.rawLayerBytesLocked()
	horizon := s.view.Disk.Horizon
	s.mu.RUnlock()
	if s.db.FitsEasily(rawBytes) {
		return nil
	}
	// A run repeats a part of each record, and compresses about as well.
	recordBytes, err := s.db.DiskBytes(record.After(Revision{Main: horizon}))
	if err != nil {
		return err
	}
	recordBytes += s.db.UnflushedBytes()
	// Both figures are upper estimates, so the lower one is closer.
	return s.checkSpace(min(rawBytes, recordBytes), writtenBytes)
}

// rawLayerBytesLocked estimates the run and the queue items of the active layer, without any
// compression.
func (s *State) rawLayerBytesLocked() int64 {
	keys := int64(s.view.Active.Keys())
	items := int64(s.superseded.Len() + s.tombstones.Len())
	keyBytes := average(s.view.Active.KeyBytes, keys)
	currentBytes := s.view.Disk.CurrentBytes + s.view.Active.CurrentBytes
	recordBytes := average(currentBytes, s.view.KeyCount())
	// recordBytes is the average of all keys, and keyBytes only that of this layer, so the
	// difference can be negative.
	valueBytes := max(recordBytes-record.OverheadBytes-keyBytes, 0)
	if valueBytes > index.MaxInlineBytes {
		valueBytes = 0 // the run does not repeat such values
	}
	bytesPerKey := keyrun.ChangeBytes + keyBytes + valueBytes
	// An obsolete revision is both a change in the run and an item in the disk queue.
	bytesPerItem := keyrun.ChangeBytes + index.DiskItemBytes + keyBytes
	return keys*bytesPerKey + items*bytesPerItem
}

// average returns total divided by count. A count of 0 is taken as 1.
func average(total, count int64) int64 { return total / max(count, 1) }

// mergedBytes estimates the disk space of the run that replaces the given ones.
func (s *State) mergedBytes(runs []*keyrun.Run) (sizeBytes int64, err error) {
	var changes int64
	for _, r := range runs {
		runBytes, err := s.db.DiskBytes(keyrun.Bounds(r.ID))
		if err != nil {
			return 0, index.WrapError(err)
		}
		sizeBytes += runBytes
		changes += r.Changes
	}
	// The merge drops the compacted changes, which are not counted anywhere. It keeps at most one
	// change for each key and each revision of the history, none of which is smaller than
	// OverheadBytes. If that bound exceeds the changes in these runs, all of them may be kept.
	maxHistoryRevisions := s.HistoryBytes() / record.OverheadBytes
	keptShare := min(fraction(int64(s.Keys())+maxHistoryRevisions, changes), 1)
	return int64(float64(sizeBytes) * keptShare), nil
}
