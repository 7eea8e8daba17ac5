package health

import (
	"slices"
	"strings"
)

// This file words the findings during a network partition. A member cannot tell a peer that is down
// from one that is cut off, so its view alone does not justify a restart or a recovery.

const (
	statusCommand     = "kvorum status"
	minorityRemedy    = "check the other members and the network"
	unconfirmedRemedy = "an unreachable member may be partitioned, so first check it from a " +
		"machine that can connect to every member"
)

// rewordForPartition replaces the texts of a code if the facts show a partition, or allow for one.
func (s Store) rewordForPartition(r row, m Member) row {
	switch leader := s.leader(); {
	case r.code == Unreachable && m.isUnconfirmed() && !s.isBehindFaultyLink(m):
		r.remedy, r.command = unconfirmedRemedy, statusCommand
	case r.code == QuorumLost && s.mayBeInMinority():
		r.message = s.runningMembersAre() + " partitioned from a majority of the members, which " +
			"may be down or may still have a leader"
		r.remedy, r.command = minorityRemedy, ""
	case r.code == NoLeader && s.mayBeInMinority():
		r.remedy = minorityRemedy
	case r.code == NoLeader && leader != nil && !leader.replicatesTo(m):
		r.message += ": it is partitioned from " + leader.label() +
			", which leads the other members"
	}
	return r
}

func (m Member) isUnconfirmed() bool {
	return slices.ContainsFunc(m.Observed,
		func(o Observation) bool { return o.Cause == CauseUnconfirmed })
}

// mayBeInMinority reports whether the members that may be running unseen could form a quorum.
func (s Store) mayBeInMinority() bool {
	unseen := s.count(func(m Member) bool { return !m.Learner && m.isUnconfirmed() })
	have, need := s.withWitness(unseen, len(s.configurations()[0]), true)
	return unseen > 0 && have >= need
}

// runningMembersAre returns "a is" or "a, b are".
func (s Store) runningMembersAre() string {
	var names []string
	for _, m := range s.Members {
		if m.Running {
			names = append(names, m.label())
		}
	}
	if len(names) == 1 {
		return names[0] + " is"
	}
	slices.Sort(names)
	return strings.Join(names, ", ") + " are"
}

// leader returns the leader of the latest term, or nil. A partitioned leader needs an election
// timeout to learn that it was deposed.
func (s Store) leader() (latest *Member) {
	for i, m := range s.Members {
		if m.Leads && (latest == nil || m.Figures.Term > latest.Figures.Term) {
			latest = &s.Members[i]
		}
	}
	return latest
}
