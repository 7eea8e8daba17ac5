package lease

import (
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// A new leader cannot know when a lease was last renewed, so it restarts the TTL. An abandoned
// lease would then outlive any series of leader changes that are less than its TTL apart. After a
// leadership transfer, the previous leader therefore hands over its deadlines.

// Handover holds the time that leases had left at the end of a leader's term.
type Handover struct {
	Term   uint64     `json:"term"`
	Leases []Deadline `json:"leases"`
}

// Deadline is the time that one lease has left.
type Deadline struct {
	ID         ID            `json:"id"`
	GrantIndex uint64        `json:"grant"`
	Left       time.Duration `json:"left"`
}

// HandOver is like Stop, but returns the deadlines. No keep-alive of this term succeeds afterward,
// unless its renewal is already in the result.
func (e *Expirer) HandOver(now time.Time) Handover {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := Handover{Term: e.term, Leases: make([]Deadline, 0, len(e.expiries))}
	for _, d := range e.expiries {
		h.Leases = append(h.Leases, Deadline{d.item.id, d.item.grantIndex, d.at.Sub(now)})
	}
	for id := range e.pending {
		if i := e.items[id]; i.expiry.position == 0 { // it has expired, but is not revoked yet
			h.Leases = append(h.Leases, Deadline{ID: id, GrantIndex: i.grantIndex})
		}
	}
	e.stopLocked()
	return h
}

// Inherit shortens the leases to the times in h, but leaves each at least grace, in which its
// client can reach this leader. The time that h spent in transit only lengthens a lease.
func (e *Expirer) Inherit(now time.Time, h Handover, grace time.Duration) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == 0 || e.starting {
		return ErrNotLeader
	}
	if e.term != h.Term+1 {
		return nil // a leader in between may have renewed the leases
	}
	for _, d := range h.Leases {
		i := e.items[d.ID]
		// The previous leader may not have applied a later grant of the same ID.
		if i == nil || i.grantIndex != d.GrantIndex || !i.inherited || e.pending[d.ID] {
			continue
		}
		if left := max(d.Left, grace); left < i.expiry.at.Sub(now) {
			e.set(i, now, left)
		}
	}
	wait.Signal(e.wake)
	return nil
}
