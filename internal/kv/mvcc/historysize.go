package mvcc

import (
	"math/bits"
	"sort"
)

// HistoryBytes returns the logical size of the superseded revisions and the tombstones. It is safe
// for concurrent use.
func (s *State) HistoryBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.historyAfterLocked(s.meta.compacted)
}

// RevisionKeeping returns the lowest revision whose compaction leaves at most keepBytes of history,
// or the latest revision if even that leaves more. It returns 0 if that compaction would discard
// nothing. It is safe for concurrent use.
func (s *State) RevisionKeeping(keepBytes int64) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	first := max(s.meta.compacted, 0)
	revision := first + int64(sort.Search(int(s.meta.revision-first), func(i int) bool {
		return s.historyAfterLocked(first+int64(i)) <= keepBytes
	}))
	if s.historyAfterLocked(revision) == s.historyAfterLocked(s.meta.compacted) {
		return 0
	}
	return revision
}

// SampleHistory returns the keys of n superseded revisions, drawn in proportion to their sizes, and
// the number of bytes of history that each stands for. It is safe for concurrent use.
func (s *State) SampleHistory(n int) (keys []string, bytesEach int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := &s.superseded
	first := g.upTo(s.meta.compacted)
	if first == g.total {
		return nil, 0
	}
	for k := range uint64(n) {
		// Multiples of the golden ratio spread evenly, and follow no period of the workload.
		share, _ := bits.Mul64((k+1)*0x9e3779b97f4a7c15, uint64(g.total-first))
		offset := first + int64(share)
		block := g.blocks[sort.Search(len(g.blocks), func(i int) bool {
			return g.blocks[i][len(g.blocks[i])-1].total > offset
		})]
		i := sort.Search(len(block), func(i int) bool { return block[i].total > offset })
		keys = append(keys, block[i].key)
	}
	return keys, (g.total - first) / int64(n)
}

// historyAfterLocked returns the size of the history that a compaction at the revision leaves.
func (s *State) historyAfterLocked(revision int64) int64 {
	return s.superseded.total - s.superseded.upTo(revision) +
		s.tombstones.total - s.tombstones.upTo(revision)
}
