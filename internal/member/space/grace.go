package space

import (
	"sync"
	"time"
)

// WatchGrace is the minimum age of a revision that a member compacts ahead of the retention. A
// Kubernetes API server needs each event, and before release 1.38 also its previous value. Without
// them, the API server ends all watches of the resource, and lists the resource again.
const WatchGrace = time.Second

// SettledRevision tracks a revision that is at least WatchGrace old. It is safe for concurrent use.
type SettledRevision struct {
	mu               sync.Mutex
	settled, sampled int64
	sampledAt        time.Time
}

// Advance takes the current revision. It returns the settled one, or 0, and the time from which
// another call returns a later one.
func (s *SettledRevision) Advance(current int64) (settled int64, nextAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.sampledAt) >= WatchGrace {
		s.settled = s.sampled
		s.sampled, s.sampledAt = current, time.Now()
	}
	return s.settled, s.sampledAt.Add(WatchGrace)
}
