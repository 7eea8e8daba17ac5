package driver

import (
	"fmt"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// removedElectionTimeouts is how many election timeouts a removed member waits for confirmation
// before it stops anyway.
const removedElectionTimeouts = 30

// tickRemoval returns ErrRemoved once a removed member is no longer needed for elections (see
// core.Removal), or after a timeout if the other members do not confirm the removal.
func (l *Loop) tickRemoval() error {
	pos := l.applier.Position()
	stage := l.removal.current()
	applied := pos.Removed(l.cfg.ID)
	if stage == removalUnreported && !applied {
		return nil
	}
	// An unconfirmed report must not stop a member that has an active leader (invariant R63), so
	// the timeout restarts.
	onlyClaimed := stage == removalReported && !applied
	if onlyClaimed && l.core.HasActiveLeader() {
		l.removedTicks = 0
	}
	l.removedTicks++
	timedOut := l.removedTicks > removedElectionTimeouts*l.cfg.ElectionTicks
	if stage == removalConfirmed || timedOut {
		return fmt.Errorf("%w (configuration index %d)", ErrRemoved, pos.ConfigIndex)
	}
	return nil
}

// Removed records that the given voter has durably applied this member's removal. This member stops
// with ErrRemoved once a majority of the other voters that it knows have confirmed.
func (m *Member) Removed(by group.MemberID) {
	pos := m.applier.Position()
	others := slices.DeleteFunc(slices.Clone(pos.Config.Voters), func(id group.MemberID) bool {
		return id == m.cfg.ID
	})
	// The index of the removal is unknown. It is at least the next one after this configuration's.
	m.removal.record(core.Notice{By: by, At: pos.ConfigIndex + 1, Voters: others}, pos)
}

// removalStage is what the other members have reported about this member's removal. It only
// advances.
type removalStage int

const (
	removalUnreported removalStage = iota
	removalReported                // by at least one peer
	removalConfirmed               // by a majority of the remaining voters
)

// removal collects other members' confirmations of this member's removal. It is safe for concurrent
// use.
type removal struct {
	mu    sync.Mutex // guards the fields below
	core  *core.Removal
	stage removalStage
}

// record adds a peer's notice. pos is the position of the local state machine.
func (r *removal) record(n core.Notice, pos group.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stage == removalConfirmed {
		return
	}
	confirmed := r.core.Told(n, pos)
	if confirmed {
		r.stage = removalConfirmed
	} else {
		r.stage = removalReported
	}
}

func (r *removal) current() removalStage {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stage
}
