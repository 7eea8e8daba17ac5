package lifecycle

import (
	"cmp"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/raft/history"
)

// This file has the decision. facts.go and disk.go define its inputs, and reasons.go has the words
// for its results. In each switch, the first matching case applies.

const (
	// PollWindow is how long a member listens for autopilot's polls before it concludes that no
	// running cluster has a member at its address.
	PollWindow = 6 * bootstrap.PollInterval
	// quorumWindow is how long a reverted member waits for a quorum that could replace it.
	quorumWindow = 10 * time.Second
)

// Decide returns what a starting member does next.
func Decide(f Facts) Plan {
	plan := f.decide()
	if broken := f.brokenInvariant(plan); broken != "" {
		return refuseAsBug(plan, broken)
	}
	return plan
}

func (f Facts) decide() Plan {
	switch state := f.Disk.State; {
	case state == Repairable:
		return f.decideCorruptDatabase()
	case state == LeftBehind:
		return f.decideLeftBehind()
	case f.Superseded != "" && state.isIntact():
		// It must not run again, although nothing is wrong with its files.
		return f.decideSuperseded()
	case state == Usable:
		// No peer is consulted, and even an unwanted member runs: its cluster may need its vote.
		reason := cmp.Or(f.Disk.Reason, "the data directory holds this member's data")
		return Plan{Action: Resume, Reason: reason}
	case f.Unwanted:
		return f.decideUnwanted()
	case state == Unusable:
		// A new member would fail too, and a replacement would hide the cause.
		return refuse(f.Disk.Err)
	case state == Removed && f.Kind != Server:
		// A scale-up or a move wants a member here again. A server's removal was an operator's
		// decision, so it is handled like damage below.
		return f.decideRemoved()
	case state == Empty:
		return f.decideEmpty()
	}
	return f.decideRepair()
}

// isIntact reports whether the directory holds a member's readable files.
func (s State) isIntact() bool { return s != Empty && s != Damaged && s != Unusable }

// decideUnwanted handles a directory that cannot simply resume, where no member should be.
func (f Facts) decideUnwanted() Plan {
	switch {
	case f.Kind == Pod:
		// The orchestrator is about to delete the pod. The volume is examined after a scale-up.
		return expect("this pod is being removed by a scale-down; not joining the cluster")
	case f.Disk.State == Removed && f.Kind == Tenant:
		return f.decideRemoved()
	case f.Disk.State == Reverted && !f.Cluster.Quorum:
		// The move away from this machine may need the vote of its old copy.
		return f.decideRepair()
	}
	return expect("the cluster places no member on this machine")
}

// decideEmpty handles a directory that belongs either to a new member or to one that has lost its
// data. The latter must not start under its old ID, because it has forgotten its votes and the
// entries that it has acknowledged.
func (f Facts) decideEmpty() Plan {
	c, r := f.Cluster, f.Replacement
	switch {
	case r.Granted:
		return f.replace()
	case !f.Repairs:
		return f.decideEmptyWithoutRepairs()
	case c.Slot == Used && c.Quorum && r.SelfService && r.Duplicate == "":
		// No autopilot can grant a replacement, and no other process is this member.
		return Plan{
			Action: Join,
			Reason: "this member has lost its data; joining the etcd cluster under a new ID",
		}
	case c.Slot == Used:
		return f.awaitReplacement()
	case r.Claimed && (!c.Quorum || c.Slot == Mismatch):
		// One peer reports that a member has run here. Only a quorum can refute that, and only if
		// its member list agrees with this member's configuration.
		return f.awaitReplacement()
	}
	return f.decideNewMember()
}

func (f Facts) decideEmptyWithoutRepairs() Plan {
	switch {
	case f.Kind == Pod && f.Replacement.Claimed && !f.Cluster.Quorum:
		// Nothing can replace it now. After an exit, it would forget that there is a cluster.
		return wait("this pod has lost its data, and its cluster has no quorum", lostQuorumRemedy)
	case f.Cluster.Slot == Used:
		return refuse(f.Cluster.Err)
	}
	return f.decideNewMember()
}

// decideNewMember handles an empty directory at an address where no member is known to have run.
func (f Facts) decideNewMember() Plan {
	c := f.Cluster
	// Without a quorum, a bootstrap could start a second, empty cluster next to one that is down.
	if obstacle := f.Founding.obstacle(); obstacle != noObstacle && !c.Quorum {
		return f.Founding.await(obstacle)
	}
	// The flags may be outdated. Those of the first member of a cluster that has grown name no
	// peers, so only a poll of autopilot reveals that cluster.
	listening := f.Repairs && f.Kind != Tenant && f.Waited < PollWindow
	switch {
	case c.Slot == Unlisted, c.Slot == Unused:
		return Plan{Action: Join, Reason: "this member has no data; joining the cluster"}
	case c.Slot == Initial:
		// The other initial members have bootstrapped the same cluster, and are waiting for it.
		return Plan{Action: Bootstrap, Reason: "this initial member starts for the first time"}
	case c.Slot == NotFound && f.Founding.Allowed && !(f.Alone && listening):
		return Plan{Action: Bootstrap, Reason: "this member has no data, and found no cluster"}
	case c.Slot == NotFound && !f.Founding.Allowed && f.Waited < f.Timeout:
		return f.awaitCluster()
	case listening:
		return expect("checking whether a running cluster has a member at this address")
	}
	// The cluster contradicts the configuration, or the wait to join one has timed out.
	return refuse(c.Err)
}

// obstacle is what prevents a bootstrap. No cluster is bootstrapped while an initial member may
// hold its data, or while there is evidence of an earlier one (R45 in
// docs/internals/invariants.md).
type obstacle int

const (
	noObstacle          obstacle = iota
	dataWasSetAside              // this member has had data
	localEvidence                // this machine or the archive has a trace of a cluster
	peerEvidence                 // a peer has such a trace
	ambiguousFounders            // the list of the initial members may count one of them twice
	silentPeer                   // a peer that may hold data has not responded
	foundersUnconfirmed          // the initial members have not been agreed on yet
)

func (f Founding) obstacle() obstacle {
	switch {
	case !f.Allowed:
		// This member can only join.
		return noObstacle
	case f.SetAside != "":
		return dataWasSetAside
	case f.Evidence != "":
		return localEvidence
	case f.Earlier != "":
		return peerEvidence
	case f.Ambiguous != "":
		// A bootstrap would store the wrong list. This precedes silentPeer, whose remedy would be
		// to start members that do not exist.
		return ambiguousFounders
	case f.Silent != "":
		return silentPeer
	case f.Pending != "":
		return foundersUnconfirmed
	}
	return noObstacle
}

// decideRepair handles a directory with files that the member cannot run on.
func (f Facts) decideRepair() Plan {
	d, c := f.Disk, f.Cluster
	// Autopilot polls every member, so after two windows without a poll, no cluster lists this one.
	// The members of logical clusters are not polled.
	unclaimed := f.Kind != Tenant && !f.Replacement.Claimed && f.Waited >= 2*PollWindow
	switch {
	case !f.Repairs:
		return refuse(d.Err)
	case f.Replacement.Granted && f.isDispensable():
		return f.replace()
	case d.State == Reverted && !c.Quorum:
		return f.decideRevertedWithoutQuorum()
	case unclaimed && (f.Alone || d.State == Removed):
		// No other member is expected to return and replace it.
		return f.refuseUnclaimed()
	case unclaimed && c.Quorum && c.Slot == Unlisted:
		return f.refuseUnlisted()
	}
	return f.awaitReplacement()
}

// isDispensable reports whether setting the files aside takes no data out of service.
func (f Facts) isDispensable() bool {
	switch {
	case f.Cluster.Foreign:
		// The files belong to another cluster than the one that runs at these addresses.
		return false
	case f.Superseded != "" && f.Cluster.Dismissed:
		// The cluster has given this copy up, whatever it holds.
		return true
	}
	// The cluster's history contains the member's, or the files are damaged beyond identification.
	return f.Disk.Holdings.Check(f.Cluster.History) == nil
}

// decideRevertedWithoutQuorum handles an old copy of a member's directory. A replacement is better
// than resuming, because the member has forgotten its votes. But if most disks were restored, no
// quorum forms without them. Resuming does not overwrite the newer copies: members whose histories
// conflict exchange no Raft messages, and a member does not help to elect a log that lacks an entry
// that it knows to be committed (R60 and R61 in docs/internals/invariants.md).
func (f Facts) decideRevertedWithoutQuorum() Plan {
	patience := quorumWindow
	if f.Disk.Retried {
		// The member has already waited once.
		patience = min(patience, PollWindow)
	}
	if f.Waited < patience {
		return wait(f.Disk.Reason+"; waiting to be replaced, or to resume if no quorum forms",
			"start the other members")
	}
	return Plan{Action: Resume, Reason: f.Disk.Reason + ", but it is intact, and the other " +
		"members have no quorum without it"}
}

// decideCorruptDatabase keeps the vote of a member, which rests on its Raft log alone. If that is
// corrupt too, opening it fails.
func (f Facts) decideCorruptDatabase() Plan {
	if f.Alone {
		// No peer can supply a database.
		return f.refuseLastDatabase()
	}
	return Plan{
		Action: Repair, Reason: "the database is corrupt; voting without it until it is repaired",
		Remedy: "unless autopilot is on, see \"kvorum member repair --help\"",
	}
}

// decideRemoved handles the directory that a scale-down or a move has left. It was redundant then,
// but the cluster may have lost its data since. This is the only decision that erases files.
func (f Facts) decideRemoved() Plan {
	c, own := f.Cluster, f.Disk.Holdings.History
	reason := f.Disk.Reason
	switch {
	case !c.Quorum:
		// If the quorum is lost, this may be the best copy to recover from.
		plan := awaitQuorum(reason)
		plan.Remedy = lostQuorumRemedy
		return plan
	case c.Foreign || mayLack(c.History, own):
		return wait(reason+", but the running cluster lacks its data, so this may be the last copy",
			lastCopyRemedy)
	case own != nil && c.History != nil && c.History.Contains(*own):
		return f.succeedRemoved(erase,
			reason+", which has all of its data; deleting the old files")
	case c.Dismissed:
		// The cluster has applied the entry with which this member's log ends. That is evidence
		// but no proof, so the files are kept.
		return f.succeedRemoved(setAside,
			reason+", which has recorded that; keeping the old files")
	}
	return unconfirmed(reason)
}

// succeedRemoved decides what follows a removed member whose files may be discarded. They stay in
// place unless the cluster accepts a new member, or none is wanted.
func (f Facts) succeedRemoved(files disposal, reason string) Plan {
	c := f.Cluster
	switch {
	case f.Unwanted:
		return Plan{Action: Retire, Reason: reason, disposal: files}
	case f.Replacement.Granted, c.Slot == Unlisted, c.Slot == Unused:
		return Plan{Action: Replace, Reason: reason, disposal: files}
	case c.Slot == Used && f.Repairs:
		// A later member has run at this address, and the volume was reverted to before that.
		return f.awaitReplacement()
	}
	return refuse(c.Err)
}

// mayLack reports whether anything indicates that a cluster lacks a member's entries. If nothing
// does, there may still be no proof: older releases have no history, and a long one has gaps.
func mayLack(cluster, own *history.History) bool {
	switch {
	case cluster == nil || own == nil:
		return false
	case cluster.Conflicts(*own):
		return true
	case cluster.Committed < own.Committed:
		// The cluster has returned to an earlier state.
		return true
	}
	// The member's history is identified, and the cluster's has nothing in common with it.
	return own.ID() != 0 && cluster.Shared(*own) == 0
}

// decideSuperseded handles a copy that must not run again. It stays in place, where "kvorum
// recover" finds it, until the cluster that succeeds it works.
func (f Facts) decideSuperseded() Plan {
	switch {
	case !f.Cluster.Quorum:
		return awaitQuorum(f.Superseded)
	case !f.Cluster.Dismissed:
		// The quorum may belong to yet another history.
		return unconfirmed(f.Superseded)
	}
	// The copy may have writes that its successor lacks, so it is never erased.
	reason := f.Superseded + "; keeping the old files"
	return Plan{Action: Retire, Reason: reason, disposal: setAside}
}

// decideLeftBehind handles a member whose cluster was recovered without it.
func (f Facts) decideLeftBehind() Plan {
	c := f.Cluster
	// An operator who adds a member at this address to the recovered cluster gives this copy up.
	// That lets a pod rejoin, in which "kvorum conflict" cannot run.
	invited := c.Quorum && c.Slot == Unused && c.Dismissed && !c.Foreign
	switch {
	case invited && !f.Unwanted:
		return f.replace()
	case f.HostsTenants:
		// An exit would stop the logical clusters that the recovery has kept.
		return wait(f.Disk.Reason+"; serving only logical clusters until it is stopped",
			f.Disk.Err.Error())
	}
	return refuse(f.Disk.Err)
}

// replace starts a new member in place of this one. It keeps the old files.
func (f Facts) replace() Plan {
	return Plan{
		Action: Replace, Reason: f.Disk.Reason + "; joining the cluster under a new ID",
		disposal: setAside,
	}
}
