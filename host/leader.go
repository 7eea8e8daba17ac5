package host

import (
	"sync"

	"github.com/kvorum/kvorum/replica"
)

// IsLeader reports whether this member currently considers itself the leader. It is false
// once the member has stopped. A partitioned leader takes up to two election timeouts to notice
// that it has been replaced; Config.WhileLeader protects proposals against that.
func (m *Member) IsLeader() bool {
	r := m.replicaOrNil()
	return r != nil && m.ctx.Err() == nil && r.Leadership().Role == replica.Leader
}

// Leader returns the current leader according to this member, and whether one is known. A
// stopped member knows no leader.
func (m *Member) Leader() (Peer, bool) {
	r := m.replicaOrNil()
	if r == nil || m.ctx.Err() != nil {
		return Peer{}, false
	}
	p, known := m.state.Members().Find(r.Leadership().Leader)
	return Peer(p), known
}

// LeaderChanged returns a channel that is closed when the result of Leader or IsLeader may have
// changed, which includes the moment when the member stops. Get the channel before checking, so
// that no change is missed:
//
//	for {
//		changed := m.LeaderChanged()
//		if leader, known := m.Leader(); known {
//			return leader
//		}
//		select {
//		case <-changed:
//		case <-m.Done():
//			return host.Peer{}
//		}
//	}
func (m *Member) LeaderChanged() <-chan struct{} {
	m.leaderNotifier.mu.Lock()
	defer m.leaderNotifier.mu.Unlock()
	return m.leaderNotifier.next
}

// leaderNotifier signals that the leader may have changed, or that its name has become known.
type leaderNotifier struct {
	members chan struct{} // signaled when the membership changes

	mu   sync.Mutex    // guards next
	next chan struct{} // closed at the next notification
}

func newLeaderNotifier() leaderNotifier {
	return leaderNotifier{members: make(chan struct{}, 1), next: make(chan struct{})}
}

// membersChanged wakes runLeaderWatch after a membership change.
func (t *leaderNotifier) membersChanged() {
	select {
	case t.members <- struct{}{}:
	default:
	}
}

func (t *leaderNotifier) notify() {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.next)
	t.next = make(chan struct{})
}

// runLeaderWatch forwards leader and membership changes to LeaderChanged, and logs each new leader.
func (m *Member) runLeaderWatch() {
	var logged MemberID
	for {
		_, changed := m.replica.LeaderChanged() // subscribe first, so that no change is missed
		m.leaderNotifier.notify()
		if p, known := m.Leader(); known && p.ID != logged {
			logged = p.ID
			m.cfg.Logger.Info("leader changed", "name", p.Name, "address", p.Address, "member",
				p.ID.String())
		}
		select {
		case <-changed:
		case <-m.leaderNotifier.members:
		case <-m.ctx.Done():
			return
		}
	}
}
