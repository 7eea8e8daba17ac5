package mvcc

import "sort"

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

// historyAfterLocked returns the size of the history that a compaction at the revision leaves.
func (s *State) historyAfterLocked(revision int64) int64 {
	return s.superseded.total - s.superseded.upTo(revision) +
		s.tombstones.total - s.tombstones.upTo(revision)
}
