package recovery

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
)

// leftBehindTimeouts is the number of election timeouts for which a member must have run to survive
// the discovery of a successor group. It is also how long the member may then be without a leader.
const leftBehindTimeouts = 10

// SuccessorCheck stops a running member whose group has been replaced. It is safe for concurrent
// use.
type SuccessorCheck struct {
	member    Member
	hasLeader func() bool
	stop      func()
	grace     time.Duration
	opened    time.Time
	reason    atomic.Pointer[error]

	mu         sync.Mutex // held during a check
	leaderless time.Time  // first discovery without a leader
	logged     bool
}

// NewSuccessorCheck returns the check for a member that starts now. stop must not block.
func NewSuccessorCheck(
	m Member, electionTimeout time.Duration, hasLeader func() bool, stop func(),
) *SuccessorCheck {
	return &SuccessorCheck{
		member: m, hasLeader: hasLeader, stop: stop,
		grace: leftBehindTimeouts * electionTimeout, opened: time.Now(),
	}
}

// Err returns the stop reason of a member that was left behind, and otherwise nil.
func (c *SuccessorCheck) Err() error {
	if reason := c.reason.Load(); reason != nil {
		return *reason
	}
	return nil
}

// Check stops the member if the address of peer belongs to a successor of its group.
//
// A member that has just started stops at once, because it could revive the old group together with
// other returning members. A member that has run for long may be in the right group, because the
// operator may have forced a member that was only partitioned. It stops only without a leader.
func (c *SuccessorCheck) Check(ctx context.Context, peer hoststate.Peer) {
	m := &c.member
	if !m.survey(ctx, []hoststate.Peer{peer})[0].successor {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasLeader() {
		c.leaderless = time.Time{}
	} else if c.leaderless.IsZero() {
		c.leaderless = time.Now()
	}
	if time.Since(c.opened) < c.grace || !c.leaderless.IsZero() &&
		time.Since(c.leaderless) >= c.grace {
		c.reason.Store(new(m.leftBehindError(peer)))
		c.stop()
	} else if !c.logged {
		c.logged = true
		m.Logger.Warn("another member forced or restored a separate group; this member "+
			"keeps running while it has a leader. Decide which group to keep and stop the "+
			"other; to keep this one, remove that member", "name", peer.Name)
	}
}
