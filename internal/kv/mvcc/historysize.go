package mvcc

import (
	"errors"
	"math/bits"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// HistoryBytes returns the logical size of the superseded revisions and the tombstones that no
// compaction has dropped. It is safe for concurrent use.
func (s *State) HistoryBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.historyBytesLocked()
}

func (s *State) historyBytesLocked() int64 {
	return s.inMemoryAfterLocked(s.view.Meta.Compacted) + s.view.Disk.Total - s.view.Disk.Freed
}

// RevisionKeeping returns the lowest revision whose compaction leaves at most keepBytes of history,
// or the latest revision if even that leaves more. It returns 0 if that compaction would discard
// nothing. It is safe for concurrent use.
func (s *State) RevisionKeeping(keepBytes int64) (revision int64, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	// A later compaction never leaves more, so a binary search finds the lowest revision.
	low := max(s.view.Meta.Compacted, 0) // Compacted can be -1 before the first compaction
	high := s.view.Meta.Revision
	for low < high {
		middle := low + (high-low)/2
		leftBytes, err := s.historyAfterLocked(middle)
		if err != nil {
			return 0, err
		}
		if leftBytes <= keepBytes {
			high = middle
		} else {
			low = middle + 1
		}
	}
	leftBytes, err := s.historyAfterLocked(low)
	if err != nil {
		return 0, err
	}
	if leftBytes == s.historyBytesLocked() {
		return 0, nil
	}
	return low, nil
}

// historyAfterLocked returns the size of the history that a compaction at the revision leaves.
func (s *State) historyAfterLocked(revision int64) (int64, error) {
	freed, err := s.view.Disk.UpTo(s.db.Reader, revision)
	if err != nil {
		return 0, err
	}
	return s.inMemoryAfterLocked(revision) + s.view.Disk.Total - freed, nil
}

// maxDiskSamples limits the items that SampleHistory reads from the disk queue.
const maxDiskSamples = 256

// SampleHistory draws n of the revisions that HistoryBytes counts, in proportion to their sizes,
// and returns their keys, which may repeat. bytesEach is HistoryBytes divided by n, rounded down.
// It returns no keys if there is no history or n is not positive. It is safe for concurrent use.
func (s *State) SampleHistory(n int) (keys []string, bytesEach int64, err error) {
	s.mu.RLock()
	totalBytes := s.historyBytesLocked()
	if n <= 0 || totalBytes == 0 {
		s.mu.RUnlock()
		return nil, 0, nil
	}
	// Memory and disk each supply their share of the samples.
	memorySamples := int(int64(n) * s.inMemoryAfterLocked(s.view.Meta.Compacted) / totalBytes)
	keys = s.sampleMemoryLocked(memorySamples)
	// The reader is created under the lock, so that it has the items that disk describes.
	disk := s.view.Disk
	queue, err := index.NewQueueReader(s.db.Reader)
	s.mu.RUnlock()
	if err != nil {
		return nil, 0, err
	}
	diskKeys, err := sampleDisk(queue, disk, n-memorySamples)
	err = errors.Join(err, queue.Close())
	if err != nil {
		return nil, 0, err
	}
	return append(keys, diskKeys...), totalBytes / int64(n), nil
}

// sampleMemoryLocked returns the keys of n uncompacted items of the two queues in memory. The
// offsets of a queue count bytes, so a uniform offset hits an item in proportion to its size.
func (s *State) sampleMemoryLocked(n int) (keys []string) {
	compacted := s.view.Meta.Compacted
	supersededStart := s.superseded.UpTo(compacted)
	supersededBytes := s.superseded.Total - supersededStart
	tombstoneStart := s.tombstones.UpTo(compacted)
	tombstoneBytes := s.tombstones.Total - tombstoneStart
	for k := range n {
		// The points cover the superseded revisions, followed by the tombstones.
		point := samplePoint(k, supersededBytes+tombstoneBytes)
		if point < supersededBytes {
			keys = append(keys, s.superseded.Item(supersededStart+point).Key)
		} else {
			keys = append(keys, s.tombstones.Item(tombstoneStart+point-supersededBytes).Key)
		}
	}
	return keys
}

// sampleDisk is like sampleMemoryLocked, for the disk queue.
func sampleDisk(queue index.QueueReader, disk index.Disk, n int) ([]string, error) {
	keys := make([]string, n)
	for k := range keys {
		if k >= maxDiskSamples {
			keys[k] = keys[k-maxDiskSamples] // repeating the samples keeps their proportions
			continue
		}
		item, err := queue.Item(disk.Freed + samplePoint(k, disk.Total-disk.Freed))
		if err != nil {
			return nil, err
		}
		keys[k] = item.Key
	}
	return keys, nil
}

// samplePoint returns the kth of a sequence of numbers below size. Multiples of the golden ratio
// spread evenly, and follow no period of the workload.
func samplePoint(k int, size int64) int64 {
	const goldenRatio = 0x9e3779b97f4a7c15 // its fractional part, in units of 2^-64
	// The first product wraps around, which leaves its fractional part. The high word of the second
	// is that fraction of size.
	fractional := uint64(k+1) * goldenRatio
	point, _ := bits.Mul64(fractional, uint64(size))
	return int64(point)
}

// inMemoryAfterLocked returns the size of the items in both garbage queues that a compaction at the
// revision leaves.
func (s *State) inMemoryAfterLocked(revision int64) int64 {
	return s.superseded.Total - s.superseded.UpTo(revision) +
		s.tombstones.Total - s.tombstones.UpTo(revision)
}
