package logical

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides whether a machine starts, stops or erases its member of a cluster. steer.go has
// the steps of a running member. Neither does I/O, or reads the clock.
//
// A move adds first and removes last. The new machine joins as a learner, and the leader promotes
// it. Once all listed machines have a voter, each other member sends its clients away and removes
// itself. The leader removes those that are down.

// action is an operation of runner.execute, with the member to which it refers, if any.
type action struct {
	op     operation
	member store.Member
}

type operation int

const (
	startMember operation = iota // as lifecycle.Decide plans
	stopMember
	retireMember  // stop, and set the files aside
	checkStranded // retire the member if its cluster has removed it
	finishArchive
	eraseFiles
	keepCopy // scrub the files of a deleted cluster, or have them rebuilt
	admitClients
	holdClients // admit no new ones
	dismissClients
	campaign
	transferLeadership
	removeMember
	updateAddress
	setRootPassword
	followWitness
)

func do(ops ...operation) (actions []action) {
	for _, op := range ops {
		actions = append(actions, action{op: op})
	}
	return actions
}

// memberState is what a runner has observed of its member. id is 0 unless the member is running.
type memberState struct {
	machine string
	runState
	id   group.MemberID
	role replica.Role
	// table is the result of roster.memberTable, and recorded has the names that it omits.
	table, recorded store.MemberTable
	// located is the result of roster.located.
	located []store.Member
	// connectedSince has an element for each peer to which the member is connected.
	connectedSince           map[group.MemberID]time.Time
	hasLeader, rootHasLeader bool
	// alone is set for a sole member if the root is connected to no other machine of the entry.
	alone bool
	// superseded is set if a recovery has replaced the member's history.
	superseded bool
	// dispensable is set if shouldLeave holds, and the other voters have confirmed their quorum.
	dispensable bool
	// preferredIsLossy is set if the link to the preferred machine loses large packets.
	preferredIsLossy bool
}

// runState is the part of memberState that lasts for one run of the member.
type runState struct {
	// admitted is set once the member may have clients, and leaving once they have been sent away.
	admitted, leaving bool
	// preferred is the preferred leader, and preferredSince the time when it became that.
	preferred      string
	preferredSince time.Time
	lastLeader     time.Time // when the member last knew a leader
	lastChecked    time.Time // of the last checkStranded
}

// mayRun reports whether the member should run. A deleted cluster must not copy its data with a
// member that may still have clients.
func (s runState) mayRun(e *Entry) bool { return e.live() || (e.isCopying() && !s.admitted) }

// step returns the actions that take a machine toward an entry. The first failure cancels the
// remaining ones. busy is set if another step is needed soon.
func step(s *stored, m *memberState, now time.Time) (actions []action, busy bool) {
	runs := m.mayRun(s.Entry)
	switch {
	case runs && m.id == 0:
		return do(startMember), false
	case runs:
		return m.steer(s.Entry, now)
	case s.erase:
		// Only stored.mayErase gives this permission. A purged entry alone erases nothing.
		return do(finishArchive, stopMember, eraseFiles), false
	case s.isCopying():
		// The member has had clients. The next step starts it again without them.
		return do(finishArchive, stopMember), true
	case s.isKept() && slices.Contains(s.Machines, m.machine):
		return do(finishArchive, stopMember, keepCopy), false
	}
	return do(finishArchive, stopMember), false
}

// shouldLeave reports whether the cluster has moved away from the member, which then removes
// itself. lifecycle.Decide erases its files afterward, given proof that the cluster has their data.
func (m *memberState) shouldLeave(e *Entry) bool {
	self, found := m.table.Lookup(m.id)
	switch {
	case !found:
		// The member has yet to receive its cluster's configuration.
		return false
	case m.isListed(e), e.uses(self.Name):
		// The member of a renamed machine is listed under its former name.
		return false
	case !m.hasLeader:
		// The next election may need its vote.
		return false
	}
	return compare(m.table, e.Machines, m.reachable).mayRemove(self, m.machine)
}

// isListed reports whether the entry lists the member's machine.
func (m *memberState) isListed(e *Entry) bool {
	self, _ := m.table.Lookup(m.id)
	if m.isVoter() && self.Name == "" {
		// Another machine replaces this one under the same name, so the entry means that machine.
		return false
	}
	return slices.Contains(e.Machines, m.machine)
}

func (m *memberState) isVoter() bool { return slices.Contains(votersOf(m.table), m.id) }

func (m *memberState) reachable(id group.MemberID) bool {
	_, connected := m.connectedSince[id]
	return connected || id == m.id
}

// placement compares a cluster's members with the machines that its entry lists.
type placement struct {
	// complete is set if each listed machine has a voter, and connected if all of those are
	// reachable. learners is set if a listed machine has a learner.
	complete, connected, learners bool
	// voters has the voters on the listed machines, and extra the members on other machines.
	voters    map[string]store.Member
	extra     []store.Member
	reachable func(group.MemberID) bool
}

func compare(
	table store.MemberTable, machines []string, reachable func(group.MemberID) bool,
) placement {
	p := placement{connected: true, voters: make(map[string]store.Member), reachable: reachable}
	for _, row := range table.Rows {
		switch {
		case !slices.Contains(machines, row.Name):
			p.extra = append(p.extra, row)
		case row.IsLearner:
			p.learners = true
		default:
			p.voters[row.Name] = row
			p.connected = p.connected && reachable(row.ID)
		}
	}
	p.complete = len(p.voters) == len(machines) && !table.Config.IsJoint()
	return p
}

func (p placement) settled() bool { return p.complete && !p.learners && len(p.extra) == 0 }

func (p placement) reaches(machine string) bool { return p.reachable(p.voters[machine].ID) }

// mayRemove reports whether an extra member, which runs on machine, is no longer needed.
func (p placement) mayRemove(m store.Member, machine string) bool {
	switch {
	case m.IsLearner:
		// No quorum depends on a learner.
		return true
	case !p.complete:
		// A move adds first and removes last.
		return false
	}
	// The voters that remain must be up. But a member whose machine was replaced under the same
	// name waits only for its successor, because the exchange leaves as many voters up as before.
	return p.connected || p.reaches(machine)
}
