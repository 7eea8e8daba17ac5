package members

import (
	"maps"
	"sync"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// The first three limits are in election timeouts.
const (
	// holdDown is how long a member must be healthy before it first receives leadership.
	holdDown = 10
	// maxGap is the longest pause between two offers of a healthy member.
	maxGap = 3
	// forgetAfter is the time without a transfer after which the hold-down time is reset.
	forgetAfter = 1800
	// maxDoublings limits the hold-down time to 640 election timeouts.
	maxDoublings = 6
)

// LeadershipOffer is a follower's offer to take over leadership.
type LeadershipOffer struct {
	From     group.MemberID
	Priority uint32
	// Term is the leader's term. CaughtUp reports whether the follower is a voter that, in the
	// leader's view, keeps up with replication.
	Term     group.Term
	CaughtUp bool
}

// PreferenceTracker evaluates the offers that a member receives while it is the leader. It is safe
// for concurrent use. The zero value is ready to use.
type PreferenceTracker struct {
	mu      sync.Mutex
	members map[group.MemberID]*candidate
}

type candidate struct {
	LeadershipOffer
	// since and last are the times of the first and last offer of the current series.
	since, last time.Time
	transfers   int
	transferred time.Time
}

// Accept records an offer, and reports whether a leader with priority own transfers leadership now.
// timeout is the election timeout.
func (t *PreferenceTracker) Accept(
	o LeadershipOffer, own uint32, now time.Time, timeout time.Duration,
) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.members, func(_ group.MemberID, c *candidate) bool {
		return now.Sub(c.last) > forgetAfter*timeout
	})
	c := t.members[o.From]
	if c == nil {
		if t.members == nil {
			t.members = make(map[group.MemberID]*candidate)
		}
		c = new(candidate)
		t.members[o.From] = c
	}
	healthy := func(c *candidate) bool {
		return c.CaughtUp && c.Term == o.Term && now.Sub(c.last) <= maxGap*timeout
	}
	if !healthy(c) {
		c.since = now
	}
	if now.Sub(c.transferred) > forgetAfter*timeout {
		c.transfers = 0
	}
	c.LeadershipOffer, c.last = o, now
	wait := holdDown * timeout << min(c.transfers, maxDoublings)
	if !o.CaughtUp || o.Priority <= own || now.Sub(c.since) < wait {
		return false
	}
	for _, other := range t.members {
		// Wait for a better candidate, unless that candidate has already been tried.
		if other.Priority > o.Priority && healthy(other) && other.transfers == 0 {
			return false
		}
	}
	c.transfers, c.transferred, c.since = c.transfers+1, now, now
	return true
}
