package local

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// ElectionTimeout returns the minimum time before followers replace an unresponsive leader.
func (l *Member) ElectionTimeout() time.Duration { return l.cfg.ElectionTimeout }

// HasLeader reports whether this member knows a leader, or is in a fast failover. Requests that
// require a leader then wait a few milliseconds for the new one instead of failing. It is cheap.
func (l *Member) HasLeader() bool {
	now := l.Leadership()
	return now.Leader != 0 || now.FailingOver
}

// Leader returns the current leader, including its client URLs, and whether one is known.
func (l *Member) Leader() (store.Member, bool) {
	leader, _ := l.LeaderChanged()
	return l.LookUp(leader)
}

// LeaderAndTerm is like LeaderChanged, but also returns the term.
func (l *Member) LeaderAndTerm() (group.MemberID, group.Term, <-chan struct{}) {
	_, changed := l.LeaderChanged() // subscribe first, so that no change is missed
	now := l.Leadership()
	return now.Leader, now.Term, changed
}

// LeaderlessElections is the number of election timeouts without a leader after which streams that
// require a leader are closed.
const LeaderlessElections = 3

// AwaitLeaderless returns nil once this member has had no leader for LeaderlessElections election
// timeouts. If ctx is done first, it returns the cause.
func (l *Member) AwaitLeaderless(ctx context.Context) error {
	timer := time.NewTimer(LeaderlessElections * l.ElectionTimeout())
	defer timer.Stop()
	for hasLeader := true; ; {
		leader, changed := l.LeaderChanged()
		// Measure from the loss of the leader; failed elections do not reset the timer.
		if leader == 0 && hasLeader {
			timer.Reset(LeaderlessElections * l.ElectionTimeout())
		}
		hasLeader = leader != 0
		expired := timer.C
		if hasLeader {
			expired = nil
		}
		select {
		case <-changed:
		case <-expired:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// MemberTable returns this member's copy of the member table, including the configuration index for
// conditional changes.
func (l *Member) MemberTable() store.MemberTable { return l.cfg.Store.MemberTable() }

// Members returns this member's copy of the member list, sorted by ID.
func (l *Member) Members() []store.Member { return l.cfg.Store.Members() }

// LookUp returns a row of the member table.
func (l *Member) LookUp(id group.MemberID) (store.Member, bool) {
	return l.MemberTable().Lookup(id)
}

// IsLearner reports whether this member is a learner in etcd's sense. A member that is promoted
// automatically once it has caught up does not count.
func (l *Member) IsLearner() bool {
	if l.Status().Role != replica.Learner {
		return false
	}
	m, found := l.LookUp(l.ID())
	return !found || !m.AutoPromote
}

// Connected reports whether a peer is reachable.
func (l *Member) Connected(id group.MemberID) bool { return l.Transport.PeerStatus(id).Active() }

// Invoke calls a unary method on the peer port of a member.
func (l *Member) Invoke(ctx context.Context, id group.MemberID, path string, req, resp any) error {
	conn, err := l.Conn(id)
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, path, req, resp)
}

// ConnectedSince returns when the connection to a peer was established, or the zero time.
func (l *Member) ConnectedSince(id group.MemberID) time.Time {
	return l.Transport.PeerStatus(id).Since
}

// PeerMeasurement is the status of the connection to another member.
type PeerMeasurement struct {
	ID group.MemberID
	transport.PeerStatus
}

// PeerStatuses returns the status of the connections to the other members.
func (l *Member) PeerStatuses() (all []PeerMeasurement) {
	for _, peer := range l.cfg.Store.Members() {
		if peer.ID != l.ID() {
			all = append(all, PeerMeasurement{peer.ID, l.Transport.PeerStatus(peer.ID)})
		}
	}
	return all
}

// Revision returns this member's current revision.
func (l *Member) Revision() int64 { return l.cfg.Store.Revision() }

// AuthEnabled reports whether callers must authenticate.
func (l *Member) AuthEnabled() bool { return l.cfg.Store.Auth().Enabled() }

// ActiveAlarms returns the active alarms in this member's local state, sorted by type and member.
func (l *Member) ActiveAlarms() []*pb.AlarmMember { return l.cfg.Store.Alarms(pb.AlarmType_NONE) }

// IsCorrupt reports whether the CORRUPT alarm is active for a member.
func (l *Member) IsCorrupt(id group.MemberID) bool {
	return l.cfg.Store.AlarmActive(pb.AlarmType_CORRUPT, id)
}
