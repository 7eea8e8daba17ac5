package logical

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides whether a cluster can do without a machine that the root is about to remove.
// It does no I/O. A deleted cluster counts for as long as it is kept, because an undelete needs a
// quorum of its copies.
//
// For each cluster, guard.go combines the functions in this order:
//
//  1. If canSpare proves that the cluster does not need the machine, the next two are skipped.
//  2. A running machine must pass vetoOnRunning. A stopped one stays if mayNeedData holds.
//  3. vetoOfKept protects the undelete of a deleted cluster.
//
// A machine that is replaced under the same name needs only vetoOnReplacement.

// veto is a cluster's reason to keep a machine in the root.
type veto string

const (
	noVeto             veto = ""
	stillHosted        veto = "still hosted"  // the cluster has yet to move off the machine
	stillCopying       veto = "still copying" // a deleted cluster is being moved or rebuilt
	needsCopyForQuorum veto = "quorum"        // a deleted cluster would have too few copies
	needsLastCopy      veto = "last copy"     // a deleted cluster would have no copy at all
	needsOldMachine    veto = "old machine"   // no quorum without the machine that is replaced
	needsNewMachine    veto = "new machine"   // no quorum if the replacement is canceled
)

// vetoOnRunning decides on the removal of a running machine, which has sent report. If it finds no
// veto, vetoOfKept still applies.
func (o *observation) vetoOnRunning(e *Entry, machine string, report clusterStatus) veto {
	switch {
	case e.isHeldBy(machine) && o.needsCopying(e):
		return stillCopying
	case e.uses(machine):
		return stillHosted
	case report.Member != nil:
		// During a move, the machine has a member that the entry no longer lists.
		return stillHosted
	case o.mayNeedData(e, machine) && !report.NoFiles:
		return stillHosted
	}
	return noVeto
}

// mayNeedData reports whether an active cluster has no leader, and may have data on a machine. That
// data may be needed for the next election, or for a recovery.
func (o *observation) mayNeedData(e *Entry, machine string) bool {
	return e.Active() && !hasLeader(e, o.machines) && e.isHeldBy(machine)
}

// vetoOfKept decides whether a deleted cluster could still be undeleted without a machine. It
// applies only if canSpare has found no proof, so it has to assume the worst about a move.
func (o *observation) vetoOfKept(e *Entry, machine string) veto {
	// The cluster's machines that are still in the root once this one has left.
	remaining := len(e.Machines) - len(unlisted(e.Machines, o.machines)) - 1
	switch {
	case !e.isKept() || !e.isHeldBy(machine):
		return noVeto
	case e.MovingFrom != nil:
		// Until a move has ended, any holder may be one of the voters.
		return needsCopyForQuorum
	case !quorum.Reached(remaining, len(e.Machines), false):
		return needsCopyForQuorum
	case slices.Equal(o.possibleCopies(e), []string{machine}):
		// Enough machines remain, but they have lost their files.
		return needsLastCopy
	}
	return noVeto
}

// possibleCopies returns the members of the root that may have files of a deleted cluster.
func (o *observation) possibleCopies(e *Entry) (names []string) {
	for _, s := range o.machines {
		if e.isHeldBy(s.name) && !s.Clusters[e.ID].NoFiles {
			names = append(names, s.name)
		}
	}
	return names
}

// canSpare reports whether e is a deleted cluster that provably does not need a machine. Neither
// vetoOnRunning nor vetoOfKept applies to it then.
func (o *observation) canSpare(e *Entry, machine string) bool {
	switch {
	case !e.isKept():
		return false
	case e.MovingFrom != nil && (o.staysEmpty(e, machine) || o.staysNonVoter(e, machine)):
		// The move lists the machine, but no quorum can depend on it.
		return true
	case o.isHandingOver(machine) && !o.isStuck(e):
		// The machine is about to give its copy to its successor, which keeps the redundancy.
		return false
	}
	// Other machines that are being emptied may be removed at the same time, so they do not count.
	staying := without(e.Machines, append(o.draining(), machine)...)
	copies, voters := countCopies(e, o.machines, staying, machine)
	return quorum.Reached(copies, voters, false)
}

// isHandingOver reports whether a machine is running, and so is its successor.
func (o *observation) isHandingOver(machine string) bool {
	return slices.ContainsFunc(o.machines, func(s *machineStatus) bool {
		return s.name == machine && s.outgoing && s.err == nil
	})
}

// isStuck reports whether a failing member or a machine that is down holds up a cluster's copying.
func (o *observation) isStuck(e *Entry) bool {
	return slices.ContainsFunc(o.machines, func(s *machineStatus) bool {
		return s.Clusters[e.ID].isFailing() || (s.isDown() && e.uses(s.name))
	})
}

// isDown reports whether a machine neither responds nor is connected.
func (s *machineStatus) isDown() bool { return s.err != nil && !s.slow }

// staysEmpty reports whether a machine confirms that it has no files of a deleted cluster, and will
// receive none, because the move leads away from it or has lost its quorum.
func (o *observation) staysEmpty(e *Entry, machine string) bool {
	confirmed := false
	for _, s := range o.machines { // during a replacement, two have the name
		if s.name != machine {
			continue
		}
		if !s.Clusters[e.ID].NoFiles {
			return false
		}
		confirmed = true
	}
	canCopy := hasLeader(e, o.machines) || o.mayElect(e, anyMachines)
	mayReceive := canCopy && slices.Contains(e.Machines, machine)
	return confirmed && !mayReceive
}

// staysNonVoter reports whether all voters of a deleted cluster run on other machines, and the
// named one cannot gain a vote, because it is down or its member is failing.
func (o *observation) staysNonVoter(e *Entry, machine string) bool {
	voters := votersOfLeader(e, o.machines)
	elsewhere := 0
	for _, s := range o.machines {
		report := s.Clusters[e.ID]
		if s.name == machine {
			if !s.isDown() && !report.isFailing() {
				return false
			}
		} else if slices.Contains(voters, group.MemberID(report.Member.GetId())) {
			elsewhere++
		}
	}
	// Without a leader, the voters are unknown.
	return len(voters) > 0 && elsewhere == len(voters)
}

// votersOfLeader returns the voters that the leader reports, or nil.
func votersOfLeader(e *Entry, machines []*machineStatus) []group.MemberID {
	return cmp.Or(leaderOf(e, machines), new(machineStatus)).Clusters[e.ID].Voters
}

// countCopies returns how many voters a deleted cluster can have when the leaving machine stops,
// and how many of them are known to be intact on the staying machines.
func countCopies(
	e *Entry, machines []*machineStatus, staying []string, leaving string,
) (copies, voters int) {
	if !hasLeader(e, machines) {
		return countStoppedCopies(e, machines, staying), len(e.Machines)
	}
	ids := votersOfLeader(e, machines)
	voters = len(ids)
	// If each holder has a voter, a learner replaces one. Otherwise its promotion adds one.
	grows := len(e.holders()) > len(ids)
	for _, s := range machines {
		report := s.Clusters[e.ID]
		switch {
		case report.Member == nil:
		case slices.Contains(ids, group.MemberID(report.Member.Id)):
			if report.Member.Ready && s.isAmong(staying) {
				copies++
			}
		case s.name == leaving && grows && !report.isFailing():
			// The leaving machine's learner may be promoted at any time.
			voters++
		}
	}
	return copies, voters
}

// countStoppedCopies is countCopies for a cluster without a leader.
func countStoppedCopies(e *Entry, machines []*machineStatus, staying []string) (copies int) {
	if e.MovingFrom != nil {
		// Once a move has begun, any of the files can be those of a learner.
		return 0
	}
	for _, s := range machines {
		if s.Clusters[e.ID].hasStoppedCopy() && s.isAmong(staying) {
			copies++
		}
	}
	return copies
}

func (c clusterStatus) hasStoppedCopy() bool { return c.HasCopy && c.Member == nil }

// isAmong reports whether s is one of the named machines, and is not being replaced.
func (s *machineStatus) isAmong(names []string) bool {
	return !s.outgoing && slices.Contains(names, s.name)
}

// departure is how one side of a replacement leaves the root.
type departure int

const (
	afterHandover   departure = iota // the old machine leaves once its clusters have moved
	withoutHandover                  // the old machine leaves first, as below level.ClusterSettings
	canceled                         // the new machine leaves
)

// vetoOnReplacement decides on the departure of the root's member leaving.
func (o *observation) vetoOnReplacement(e *Entry, leaving store.Member, how departure) veto {
	switch {
	case !e.isHeldBy(leaving.Name):
		return noVeto
	case e.isKept():
		return o.vetoOfKeptOnReplacement(e, leaving, how)
	case !e.Active():
		return noVeto
	}
	needed := needsMachine(e, o.machines, leaving.ID)
	switch {
	case how == afterHandover && (needed || mayRunMember(e, o.machines, leaving.ID)):
		// Even if the others have a quorum, the handover preserves the redundancy.
		return stillHosted
	case !needed:
		return noVeto
	case how == canceled:
		return needsNewMachine
	}
	return needsOldMachine
}

func (o *observation) vetoOfKeptOnReplacement(e *Entry, leaving store.Member, how departure) veto {
	others := *o
	others.machines = slices.DeleteFunc(slices.Clone(o.machines), func(s *machineStatus) bool {
		return s.id == leaving.ID
	})
	counterpartHasCopy := slices.ContainsFunc(others.machines, func(s *machineStatus) bool {
		return s.name == leaving.Name && s.Clusters[e.ID].hasStoppedCopy()
	})
	switch {
	case counterpartHasCopy && e.MovingFrom == nil:
		// The machine that stays under this name has the files, and no move casts doubt on them.
		return noVeto
	case how == canceled:
		// Only a quorum that exists with the new machine can be lost by the cancellation.
		hasQuorum := o.maintains(e) && o.mayElect(e, anyMachines)
		runsOnIt := e.isCopying() && needsMachine(e, o.machines, leaving.ID)
		if hasQuorum && (runsOnIt || !others.mayElect(e, anyMachines)) {
			return needsNewMachine
		}
		return noVeto
	case o.canSpare(e, leaving.Name):
		return noVeto
	case o.maintains(e) && o.mayElect(e, runningMachines):
		// The janitor can copy the data to the new machine.
		return stillCopying
	}
	return o.vetoOfKept(e, leaving.Name)
}

// mayRunMember reports whether the machine id runs a member of a cluster, or has not responded.
func mayRunMember(e *Entry, machines []*machineStatus, id group.MemberID) bool {
	return slices.ContainsFunc(machines, func(s *machineStatus) bool {
		return s.id == id && (s.err != nil || s.Clusters[e.ID].Member.GetId() != 0)
	})
}

// needsMachine reports whether a running cluster may lack a quorum without the machine id.
func needsMachine(e *Entry, machines []*machineStatus, id group.MemberID) bool {
	voters, others := 0, 0
	for _, s := range machines {
		member := s.Clusters[e.ID].Member
		if !member.GetReady() || member.Role == roleLearner {
			continue
		}
		voters++
		if s.id != id && member.HasLeader {
			others++
		}
	}
	// Only the leader reports a voter that is down.
	voters = max(voters, len(e.Machines), len(votersOfLeader(e, machines)))
	return !quorum.Reached(others, voters, false)
}
