package core

import (
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
)

// watermarks holds the values that never fall while a member runs, as of the previous step.
type watermarks struct {
	term      group.Term
	committed group.Index
	applied   group.Index
}

// advance asserts the order of a step's values, and records them. It requires assert.Enabled,
// because Raft allocates its status.
func (w *watermarks) advance(s Status, applied group.Index) {
	// A member whose term fell could vote twice in one term, and one whose commit index fell could
	// accept other entries in place of those that clients have seen.
	assert.That(s.Term >= w.term, "term %d is at least the previous %d", s.Term, w.term)
	assert.That(s.Committed >= w.committed, "commit index %d is at least the previous %d",
		s.Committed, w.committed)
	assert.That(applied >= w.applied, "applied index %d is at least the previous %d", applied,
		w.applied)
	assert.That(applied <= s.Committed, "applied index %d is at most commit index %d", applied,
		s.Committed)
	*w = watermarks{s.Term, s.Committed, applied}
}
