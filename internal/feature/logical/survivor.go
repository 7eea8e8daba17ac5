package logical

import (
	"slices"

	"github.com/kvorum/kvorum/internal/raft/quorum"
)

// This file decides whether a recovery or a deletion from another root ends the history of the
// catalog's cluster. It does no I/O.

// survivor is the side of a divergence whose history continues.
type survivor int

const (
	neitherYet     survivor = iota // both sides keep their data
	currentHistory                 // the catalog's cluster continues
	newerHistory                   // the recovery or the deletion takes effect
)

// chooseHistory decides a divergence for which endsHistory holds.
func (o *observation) chooseHistory(d divergence, spread spread) survivor {
	switch {
	case slices.Contains(d.current.Abandoned, d.newer.Lineage):
		// This root has overruled the same recovery before, and has accepted writes since.
		return currentHistory
	case !d.current.Active() && !d.current.isKept():
		// The catalog's cluster has never served, or an operator has given up its data.
		return newerHistory
	case d.isRecovery():
		return o.countCopiesOf(d).judgeRecovery(spread)
	}
	return o.countCopiesOf(d).judgeDeletion(spread, d.descent())
}

// judgeRecovery weighs the catalog's cluster against recovered data that would replace it.
func (c census) judgeRecovery(spread spread) survivor {
	switch {
	case c.works() && c.recoveryHasQuorum():
		// Both sides can accept writes, so either choice would discard some.
		return neitherYet
	case c.works():
		// A recovery that has not reached a quorum of its own may be a mistake.
		return currentHistory
	case spread == onMajority:
		// This root has made the recovery itself, and a restore has rolled its catalog back.
		return newerHistory
	case c.mayWork():
		return neitherYet
	case c.recoveryHasQuorum():
		// Only the recovered cluster can have a quorum.
		return newerHistory
	case c.voters+c.unknown > 0:
		// Neither side has a quorum, and a remaining copy may be newer than the recovered one.
		return neitherYet
	case c.otherRecoveries > 0:
		// Nothing shows which of the recoveries the operator wants to keep.
		return neitherYet
	}
	// The recovered data is all that is left.
	return newerHistory
}

// judgeDeletion weighs the catalog's cluster against its deletion. That needs less evidence than a
// recovery, because the machines keep the data for the retention time.
func (c census) judgeDeletion(spread spread, descent descent) survivor {
	switch {
	case spread == onMajority && descent != fork:
		// This root has deleted the cluster itself, and a restore has rolled its catalog back. The
		// cluster may still work, on machines that have missed the deletion.
		//
		// In a fork, the catalog has a decision that the deletion lacks, such as an update after
		// the restore. The cluster may be wanted again, so its copies decide, as for a minority.
		return newerHistory
	case c.works():
		// The other root may have deleted the cluster only because it could not reach it.
		return currentHistory
	case c.mayWork():
		return neitherYet
	}
	return newerHistory
}

// census counts the machines by their copies of a divergent cluster.
type census struct {
	// These describe the catalog's cluster. voters, unknown and starting count the machines whose
	// copy is of that kind. size is the number of voters of which it needs a majority.
	voters, unknown, starting, size int
	hasLeader, deleted, witness     bool

	// recovered counts the machines with a recoveredCopy, of the recoveredSize that newer lists.
	recovered, recoveredSize int
	otherRecoveries          int
}

// works reports whether the catalog's cluster has a quorum. An active cluster proves that with a
// leader. The members of a deleted cluster are stopped, so their files count.
func (c census) works() bool {
	return c.hasLeader || (c.deleted && quorum.Reached(c.voters, c.size, c.witness))
}

// mayWork reports whether the catalog's cluster could turn out to have a quorum, after an election
// or once its machines are up. The configuration of a starting member is unknown, and may have no
// other voter.
func (c census) mayWork() bool {
	return c.starting > 0 || quorum.Reached(c.voters+c.unknown, c.size, c.witness)
}

func (c census) recoveryHasQuorum() bool {
	return quorum.Reached(c.recovered, c.recoveredSize, false)
}

func (o *observation) countCopiesOf(d divergence) census {
	e := d.current
	expected := without(e.holders(), o.gone()...)
	c := census{
		size: len(e.Machines), deleted: e.isKept(), witness: o.witness,
		recoveredSize: len(d.newer.Machines),
		// A restored root may not have all of its members yet.
		unknown: len(unlisted(expected, o.machines)),
	}
	for _, s := range o.machines {
		report := s.Clusters[e.ID]
		switch d.copyOn(s, expected) {
		case recoveredCopy:
			c.recovered++
		case otherRecoveryCopy:
			c.otherRecoveries++
		case unknownCopy:
			c.unknown++
		case startingCopy:
			c.starting++
		case voterCopy:
			c.voters++
			if report.Member.GetRole() == roleLeader {
				c.hasLeader = true
			}
			if len(report.Voters) > 0 {
				// A cluster that is still growing has fewer voters than its entry has machines.
				c.size = min(c.size, len(report.Voters))
			}
		}
	}
	return c
}

// copyKind is what a machine has of a divergent cluster.
type copyKind int

const (
	noCopy            copyKind = iota // nothing that counts for either side
	voterCopy                         // a voter of the catalog's cluster, or its files
	unknownCopy                       // possibly such a voter
	startingCopy                      // data on a machine that has yet to act on the entry
	recoveredCopy                     // the data of the newer entry's recovery
	otherRecoveryCopy                 // the data of yet another recovery
)

// copyOn classifies a machine's report. expected lists the holders of the catalog's cluster that
// have been neither drained nor removed.
func (d divergence) copyOn(s *machineStatus, expected []string) copyKind {
	e := d.current
	report := s.Clusters[e.ID]
	switch {
	case s.err != nil:
		if slices.Contains(expected, s.name) {
			return unknownCopy
		}
		return noCopy
	case d.isRecovery() && report.Lineage == d.newer.Lineage:
		if slices.Contains(d.newer.Machines, s.name) {
			return recoveredCopy
		}
		// The machine only hands the recovered data over to those that the entry lists.
		return noCopy
	case !e.isHeldBy(s.name):
		return noCopy
	case report.Version < e.Version:
		if report.Member != nil || report.HasCopy {
			return startingCopy
		}
		return noCopy
	case report.Version > e.Version:
		// The machine follows a newer entry, and no longer runs the catalog's cluster.
		if report.Lineage != "" {
			return otherRecoveryCopy
		}
		return noCopy
	case report.Member.GetRole() == roleLearner:
		// A learner has no vote, and its data may be incomplete.
		return noCopy
	case !report.HasCopy && report.Member.GetId() == 0:
		// The machine has neither files nor a running member.
		return noCopy
	case e.Active() && report.Voters == nil:
		// The survey of a merge sets statusQuery.Lineage, for which followers report Voters too. So
		// the member is stopped, and its history is unknown.
		return unknownCopy
	}
	return voterCopy
}
