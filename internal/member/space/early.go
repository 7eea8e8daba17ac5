package space

import (
	"sync"
	"time"
)

// Autopilot and the Kubernetes shares compact ahead of the retention. Without an archive, the
// history is the only copy of the keys that a mistake has deleted or overwritten. This file has the
// rules that limit such an early compaction.

const (
	// UndoWindow is the minimum age of a revision that is compacted early while writes still fit.
	UndoWindow = time.Hour
	// WatchGrace is the minimum age of a revision that is compacted early for Kubernetes. An API
	// server needs each event, and before release 1.38 also its previous value. Without them, it
	// ends all watches of the resource, and lists the resource again.
	WatchGrace = time.Second
)

// SettledRevision tracks a revision of a minimum age. It measures that age itself, so a wrong clock
// has no effect, and all revisions are new after a restart. It is safe for concurrent use.
type SettledRevision struct {
	mu               sync.Mutex
	settled, sampled int64
	sampledAt        time.Time
}

// Advance takes the current revision. It returns one that is at least as old as age, or 0, and the
// time from which another call returns a later one.
func (s *SettledRevision) Advance(
	current int64, age time.Duration,
) (settled int64, nextAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.sampledAt) >= age {
		s.settled = s.sampled
		s.sampled, s.sampledAt = current, time.Now()
	}
	return s.settled, s.sampledAt.Add(age)
}

// HistorySizes is the part of store.Store that RevisionFreeing uses.
type HistorySizes interface {
	HistoryBytes() int64
	RevisionKeeping(keepBytes int64) (int64, error)
}

// RevisionFreeing returns the revision to compact for a write that lacks neededBytes, or 0 if no
// compaction frees anything. It frees up to wantedBytes, so that the next writes fit too.
func RevisionFreeing(h HistorySizes, neededBytes, wantedBytes int64) (int64, error) {
	historyBytes := h.HistoryBytes()
	needed, err := h.RevisionKeeping(historyBytes - neededBytes)
	if err != nil || needed == 0 {
		return 0, err
	}
	wanted, err := h.RevisionKeeping(historyBytes - wantedBytes)
	if err != nil {
		return 0, err
	}
	// The revision that reaches wantedBytes can be far larger, such as the deletion of a prefix. It
	// is discarded only if the write does not fit otherwise.
	return max(needed, wanted-1), nil
}
