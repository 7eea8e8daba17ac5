package driver

import (
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// publishedStatus is an immutable status, with a channel that is closed when the leader, term or
// role changes.
type publishedStatus struct {
	core.Status
	next chan struct{}
}

// Leadership returns the member's view of its group. It takes no locks.
func (m *Member) Leadership() core.Status { return m.status.Load().Status }

// Leaderless reports whether the member knows of no leader.
func (m *Member) Leaderless() bool { return m.Leadership().Leader == 0 }

// LeaderChanged returns the member's view of its group, and a channel that is closed when the
// leader, term or role changes.
func (m *Member) LeaderChanged() (core.Status, <-chan struct{}) {
	s := m.status.Load()
	return s.Status, s.next
}

// Ready returns a channel that is closed once the member has applied an entry of its current term.
func (m *Member) Ready() <-chan struct{} { return m.ready }

// Queued returns the number of commands waiting to be proposed. It includes withdrawn commands
// until their batch leaves the queue, and is meaningless after Stop.
func (m *Member) Queued() int {
	m.proposals.mu.Lock()
	defer m.proposals.mu.Unlock()
	return m.proposals.commands
}

// publish makes status changes visible to other goroutines, and closes ready when appropriate.
func (l *Loop) publish() {
	current := l.core.Status()
	before := l.status.Load()
	sameLeadership := current.Leader == before.Leader && current.Term == before.Term &&
		current.Role == before.Role
	switch {
	case current == before.Status:
		// There is nothing to publish.
	case sameLeadership:
		l.status.Store(&publishedStatus{Status: current, next: before.next})
	default:
		l.cfg.Logger.Info("leadership changed", "leader", current.Leader.String(),
			"term", current.Term, "role", current.Role.String())
		l.Journal.LeadershipChanged(before.Status, current)
		// The new status is stored first, so that a goroutine that is woken finds it.
		l.status.Store(&publishedStatus{Status: current, next: make(chan struct{})})
		close(before.next)
	}
	// An applied entry of the current term implies that all entries that earlier leaders have
	// committed are applied too.
	if !l.isReady && current.Leader != 0 && l.applier.Position().Term == current.Term {
		l.isReady = true
		close(l.ready)
	}
}

// publishStopped publishes the final status, in which the member neither leads nor knows a leader.
func (l *Loop) publishStopped() {
	before := l.status.Load()
	current := before.Status
	current.Leader = 0
	if current.Role != core.Learner {
		current.Role = core.Follower
	}
	l.status.Store(&publishedStatus{Status: current, next: make(chan struct{})})
	close(before.next)
}

// contact is the time of the last message from the leader. It is safe for concurrent use.
type contact struct{ unixNano atomic.Int64 }

// LastContact returns the time of the last message from the leader, or the zero time if there has
// been none since startup.
func (m *Member) LastContact() time.Time {
	if n := m.contact.unixNano.Load(); n != 0 {
		return time.Unix(0, n)
	}
	return time.Time{}
}

// recordContact updates the last contact time if from is the leader.
func (m *Member) recordContact(from group.MemberID) {
	if from == m.Leadership().Leader {
		m.contact.unixNano.Store(m.cfg.Now().UnixNano())
	}
}
