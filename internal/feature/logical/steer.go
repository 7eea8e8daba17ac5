package logical

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
)

// This file has the steps of a running member: its clients, its share of a move, and leadership.
// Like step.go, it does no I/O.

const (
	// A leader hands over to the preferred machine once that has been connected for settleTime, and
	// only within transferWindow. A later "move-leader" is therefore not undone.
	settleTime     = 3 * time.Second
	transferWindow = time.Minute
	// strandedTime is how long a member waits for a leader before it checks whether its cluster has
	// moved on without it.
	strandedTime = 10 * time.Second
)

// steer is step for a running member.
func (m *memberState) steer(e *Entry, now time.Time) (actions []action, busy bool) {
	p, listed := compare(m.table, e.Machines, m.reachable), m.isListed(e)
	self, _ := m.table.Lookup(m.id)
	// A request to replace this member can take effect after the member has resumed.
	unused := slices.IndexFunc(m.table.Rows, func(row store.Member) bool {
		return row.Pending() && row.Replaces == m.id && slices.Equal(row.PeerURLs, self.PeerURLs)
	})
	clients := holdClients
	if e.Active() && m.isVoter() && !m.leaving && (listed || m.hasLeader) {
		clients = admitClients
	}
	switch {
	case m.superseded:
		return do(retireMember), true
	case listed && m.leaving: // the move was reversed, and the client APIs cannot be restarted
		return do(stopMember), true
	case now.Sub(m.lastLeader) > strandedTime && !m.hasLeader:
		return do(clients, checkStranded), false
	case unused >= 0 && m.hasLeader:
		return []action{{removeMember, m.table.Rows[unused]}}, true
	case m.dispensable && m.role == replica.Leader:
		first := slices.IndexFunc(e.Machines, p.reaches)
		return []action{{transferLeadership, p.voters[e.Machines[max(first, 0)]]}}, true
	case m.dispensable && !m.leaving: // that can take seconds, so the quorum is checked again
		return do(holdClients, dismissClients), true
	case m.dispensable:
		return []action{{removeMember, self}}, true
	case (!listed || e.isReplicated()) && len(m.table.Rows) == 1 &&
		(m.lastChecked.IsZero() || !m.alone && now.Sub(m.lastChecked) > idleInterval):
		// A sole member elects itself, even from a copy of its disk that predates a move.
		return do(checkStranded), true
	}
	actions = do(clients)
	awaitsElection := m.role == replica.Follower && !m.hasLeader && p.complete && p.connected
	if m.role == replica.Leader {
		actions = append(actions, m.lead(e, p, now)...)
	} else if e.Phase == creating && m.machine == m.preferred && awaitsElection {
		actions = append(actions, action{op: campaign}) // without an election timeout
	}
	if e.RootHash != nil {
		actions = append(actions, action{op: setRootPassword})
	}
	if p.settled() {
		actions = append(actions, action{op: followWitness})
	}
	return actions, !p.settled() && !(m.alone && clients == admitClients) || e.Phase == creating
}

// lead returns the leader's share: it removes members that cannot leave on their own, follows the
// addresses in the root's member list, and hands over to the preferred machine.
func (m *memberState) lead(e *Entry, p placement, now time.Time) []action {
	for _, row := range p.extra {
		recorded, _ := m.recorded.Lookup(row.ID)
		if !m.reachable(row.ID) && p.mayRemove(row, recorded.Name) {
			return []action{{removeMember, row}}
		}
	}
	for _, row := range m.located {
		// A connection outlasts a change of the URLs, so it does not show that they are right.
		if old, _ := m.table.Lookup(row.ID); !slices.Equal(old.PeerURLs, row.PeerURLs) &&
			p.settled() && (!m.reachable(row.ID) || m.rootHasLeader) {
			return []action{{updateAddress, row}}
		}
	}
	// A lossy link keeps reconnecting. The machine behind it would get leadership back each time,
	// and hold up large writes until it has transferred leadership again.
	if m.preferredIsLossy {
		return nil
	}
	since := m.connectedSince[p.voters[m.preferred].ID] // zero for this member and for none
	if since.IsZero() || e.Active() && now.Sub(since) < settleTime ||
		min(now.Sub(since), now.Sub(m.preferredSince)) > transferWindow {
		return nil
	}
	return []action{{transferLeadership, p.voters[m.preferred]}}
}
