package lifecycle

import (
	"fmt"
	"path/filepath"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file words the waits and the refusals. None of its plans changes the data directory.

const (
	setAsideReason = "this member's data was set aside, and no member with a quorum has responded"

	lostQuorumRemedy = "start the other members or, if their data is lost, run \"kvorum recover\""
	lastCopyRemedy   = "to bring this data back, see \"kvorum recover --help\"; if it is no " +
		"longer needed, see \"kvorum set-aside --help\", which also covers pods"
	autopilotQuorumRemedy = "no member with a quorum has responded. Autopilot never forces a new " +
		"cluster: check that every member's volume is mounted, restart those that started " +
		"without it, and start the others. Only if a majority has permanently lost its data, " +
		"run \"kvorum recover\""
)

// await returns the wait for an obstacle to a bootstrap.
func (f Founding) await(o obstacle) Plan {
	switch o {
	case dataWasSetAside:
		if f.Snapshot { // the flag may be permanent, and the peers only down
			return wait(setAsideReason, "start the other members. After set-aside, "+
				"--initial-snapshot does not bootstrap a new cluster, because the file may be "+
				"outdated; to restore it, set aside the data of all members, then move "+
				filepath.Dir(f.SetAside)+" out of the data directory, "+
				"and do the same on each member")
		}
		return wait(setAsideReason,
			"start the other members, or stop this one and restore a backup; to bootstrap a new "+
				"cluster, move "+f.SetAside+" out of the data directory")
	case localEvidence:
		return wait("the data directory is empty, but there may be an earlier cluster, so "+
			"the member does not bootstrap a new one ("+f.Evidence+")",
			"mount the data volume or restore a backup, and restart the member; to bootstrap a "+
				"new cluster, remove the cause, or give the cluster its own --archive or --witness")
	case peerEvidence:
		return wait("the data directory is empty, but according to "+f.Earlier+", the cluster may "+
			"have run before", autopilotQuorumRemedy)
	case ambiguousFounders:
		return wait("no cluster would form: "+f.Ambiguous,
			"keep only one SRV record for each member, or use --initial-cluster, "+
				"and restart the members")
	case silentPeer:
		remedy := "start " + f.Silent + ", or test the firewall of a running one with \"kvorum " +
			"check network\"; to bootstrap a new cluster without them, start this member once " +
			"with --autopilot=false"
		if f.Lossy != "" {
			remedy = "correct the MTU of the network, which loses large packets to " + f.Lossy
		}
		return wait("autopilot is waiting for all initial members before it bootstraps a "+
			"cluster, because a member that is down may hold the data of an existing one", remedy)
	}
	return expect("waiting for the other members of a new cluster: " + f.Pending)
}

func (f Facts) awaitCluster() Plan {
	return expect(fmt.Sprintf("waiting to join a cluster: %v", f.Cluster.Err))
}

// awaitReplacement explains why a member without usable data has not been replaced yet. It refuses
// instead if another process already runs as this member.
func (f Facts) awaitReplacement() Plan {
	c, r := f.Cluster, f.Replacement
	reason := "this member has no usable data; waiting to be replaced (" + f.Disk.Reason + ")"
	switch unproven := f.Disk.Holdings.Check(c.History); {
	case r.Duplicate != "":
		return refuse(usage.Errorf("%w: another process is running at its peer URL %s: correct "+
			"--name and the peer URLs", ErrNotRepaired, r.Duplicate))
	case r.Refusal != "":
		return wait(reason, r.Refusal)
	case unproven != nil && (r.Granted || c.History != nil):
		return wait(reason, unproven.Error())
	case c.Quorum && (c.Slot == Unlisted || c.Slot == Mismatch):
		return wait(reason, "it is no longer in the cluster, because it was removed or the "+
			"cluster was recovered: stop it, set its data aside (see \"kvorum set-aside "+
			"--help\"), and start it with --join")
	case f.Waited < 2*PollWindow:
		return wait(reason, "")
	case !c.Quorum:
		return wait(reason, autopilotQuorumRemedy)
	}
	return wait(reason, "the cluster is running, but has not responded: its members must run with "+
		"--autopilot, be at feature level 1, and reach this member's peer URL. To replace this "+
		"member manually, see \"kvorum member replace --help\"")
}

func (f Facts) refuseUnclaimed() Plan {
	return refuse(fmt.Errorf("%w (%w: no running cluster has a member at its address; its files "+
		"are unchanged)", f.Disk.Err, ErrNotRepaired))
}

func (f Facts) refuseUnlisted() Plan {
	return refuse(usage.Errorf("%w: the cluster has no member at its peer URLs: if it was "+
		"removed, run \"kvorum set-aside DIR\", and start it with --join (%s)",
		ErrNotRepaired, f.Disk.Reason))
}

func (f Facts) refuseLastDatabase() Plan {
	return refuse(fmt.Errorf("%w: replace the member or, if it has the only copy, restore a "+
		"backup or run \"kvorum recover --salvage\"", f.Disk.Err))
}

func awaitQuorum(reason string) Plan {
	return expect(reason + "; keeping its data until a member with a quorum responds")
}

func unconfirmed(reason string) Plan {
	return wait(reason+", but the running cluster has no record of that", lastCopyRemedy)
}

func wait(reason, remedy string) Plan { return Plan{Action: Wait, Reason: reason, Remedy: remedy} }

// expect returns a routine wait.
func expect(reason string) Plan { return Plan{Action: Wait, Reason: reason, Routine: true} }

func refuse(err error) Plan { return Plan{Action: Refuse, Reason: err.Error(), Err: err} }
