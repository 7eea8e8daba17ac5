package mvcc

import "github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"

// limits returns the limits that follow from the current Options.IndexBytes.
func (s *State) limits() index.Limits { return index.LimitsFor(s.source.IndexBytes.Load()) }

// ResizeIndex changes Options.IndexBytes. It reports whether Spill may have become due. It is safe
// for concurrent use and does not wait for a Writer.
func (s *State) ResizeIndex(sizeBytes int64) (maySpill bool) {
	before := s.source.IndexBytes.Swap(sizeBytes)
	if before == sizeBytes {
		return false
	}
	l := s.limits()
	index.KeepSections(*s.runs.Load(), l.SectionBytes)
	return s.layerBytes.Load() > l.LayerBytes
}

// IsFull reports whether the index in memory has reached its limit, so that KeepUp may have to
// write to disk. It is safe for concurrent use.
func (s *State) IsFull() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.fillLocked() > 1
}

// fillLocked returns the size of the active layer as a fraction of its limit.
func (s *State) fillLocked() float64 {
	items := s.superseded.Len() + s.tombstones.Len()
	if s.view.Frozen != nil {
		items -= s.view.Frozen.Garbage // the queues also have those of the frozen layer
	}
	keyBytes := s.view.Active.EntryBytes()
	historyBytes := int64(items) * index.RevisionBytes
	limits := s.limits()
	if s.view.IsLayered() {
		return fraction(keyBytes+historyBytes, limits.LayerBytes)
	}
	// The index moves to disk as soon as it exceeds any of three limits.
	return max(
		fraction(keyBytes+historyBytes, limits.InMemoryBytes),
		fraction(keyBytes, index.MaxKeyIndexBytes),
		fraction(historyBytes, index.MaxHistoryIndexBytes),
	)
}

// fraction returns n divided by limit. A limit below 1 is taken as 1, to avoid dividing by 0.
func fraction(n, limit int64) float64 { return float64(n) / float64(max(limit, 1)) }
