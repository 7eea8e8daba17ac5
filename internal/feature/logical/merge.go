package logical

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/raft/quorum"
)

// This file decides what the catalog records for a divergence. It does no I/O.
//
// The simple rule is that the higher version wins, which lets the machines repair a catalog that
// was restored from a backup. It has three exceptions:
//
//  1. A recovery or a deletion from another root may be a mistake, and would end a cluster that
//     works. chooseHistory counts the copies on both sides.
//  2. Another cluster may have taken the name or the port in the meantime.
//  3. Versions order only the changes of one root. A machine that comes from another root can have
//     a higher version, and still lack a decision of this one.

// mergeOutcome is the result of decideMerge.
type mergeOutcome string

const (
	// These change the catalog.
	adoptNewer    mergeOutcome = "adopt"    // record the machine's entry as it is
	overruleNewer mergeOutcome = "overrule" // record the catalog's entry again, above the machine's
	displaceNewer mergeOutcome = "displace" // record the machine's entry as deleted, with its data
	combineBoth   mergeOutcome = "combine"  // record the result of combined

	// These leave the catalog as it is. The machine decides again with its next survey.
	holdRecovery  mergeOutcome = "hold recovery"  // either history may be the right one
	holdDeletion  mergeOutcome = "hold deletion"  // the deleted cluster may have a quorum
	awaitRival    mergeOutcome = "await rival"    // the rival's own entry has to be merged first
	awaitMachines mergeOutcome = "await machines" // too few machines have reported their versions
)

// decideMerge applies the rule and its exceptions, in their order.
func (o *observation) decideMerge(d divergence) mergeOutcome {
	spread := o.spreadOf(d)

	if d.endsHistory() {
		switch o.chooseHistory(d, spread) {
		case currentHistory:
			return overruleNewer
		case neitherYet:
			if d.isRecovery() {
				return holdRecovery
			}
			return holdDeletion
		case newerHistory:
			// The other exceptions still apply to its name and its settings.
		}
	}

	if d.rival != nil {
		if own := o.entries[d.rival.ID]; own.Version > d.rival.Version {
			// This machine also has a newer entry of the rival, which may free the name.
			return awaitRival
		}
		// The name's clients are using the rival, so the returning cluster yields.
		return displaceNewer
	}

	descent := d.descent()
	switch {
	case descent == continuation:
		return adoptNewer
	case d.isDeletion():
		// The deletion was accepted above. Combining the entries would make the cluster active.
		return adoptNewer
	case descent == fork:
		return combineBoth
	case spread == onMajority:
		// The other root was an earlier life of this one, which a restore has rolled back.
		return adoptNewer
	case spread == spreadUnknown:
		return awaitMachines
	}
	// A minority comes from a root that an operator has given up, so the catalog's settings and
	// machines prevail. The minority's revocations and the holders of its data are still kept.
	return combineBoth
}

// spread is the share of the root's machines that have received a newer entry. A majority is taken
// as evidence that this root wrote the entry, and that a restore has rolled its catalog back. That
// does not settle a fork, in which the catalog also has a decision that the entry lacks.
type spread int

const (
	onMinority    spread = iota // at most half, even with the machines that reported no version
	spreadUnknown               // the machines that reported no version decide
	onMajority
)

func (o *observation) spreadOf(d divergence) spread {
	received, silent := 0, 0
	for _, s := range o.machines {
		version := s.Clusters[d.newer.ID].Version
		switch {
		case version == d.newer.Version:
			received++
		case version > d.newer.Version && !d.endsHistory():
			// A still higher version probably follows newer. But it may be another recovery, so it
			// is no reason to give up data.
			received++
		case version == 0:
			// The machine is down, or has not acted on any entry of the cluster yet.
			silent++
		}
	}
	switch {
	case quorum.Reached(received, len(o.machines), false):
		return onMajority
	case quorum.Reached(received+silent, len(o.machines), false):
		return spreadUnknown
	}
	return onMinority
}

// merged returns the entry that the catalog records for an outcome, or nil.
func (d divergence) merged(outcome mergeOutcome, now time.Time) *Entry {
	switch outcome {
	case adoptNewer:
		return new(*d.newer)
	case displaceNewer:
		// It keeps its version, so that it yields to later changes that other machines may have.
		return d.newer.displacedBy(d.rival.ID, now)
	case overruleNewer:
		return d.outranking(d.overruled())
	case combineBoth:
		return d.outranking(d.combined(now))
	}
	return nil
}

// outranking gives next a version with which it replaces newer on the machines.
func (d divergence) outranking(next *Entry) *Entry {
	next.Version = d.newer.Version + 1
	return next
}

// overruled returns the catalog's entry. It lists an overruled recovery as abandoned, which makes
// the machines with its data set that aside, and keeps the recovery from returning.
func (d divergence) overruled() *Entry {
	next := new(*d.current)
	if d.isRecovery() && !slices.Contains(next.Abandoned, d.newer.Lineage) {
		next.Abandoned = appendLimited(next.Abandoned, d.newer.Lineage, maxAbandoned)
	}
	return next
}

// combined returns the catalog's settings and machines, with the data and the revocations of both
// sides.
func (d divergence) combined(now time.Time) *Entry {
	next, other := new(*d.current), d.newer

	if d.isRecovery() {
		// chooseHistory has accepted the recovery, or an operator has requested it.
		next.Lineage = other.Lineage
		next.FirstRevision = other.FirstRevision
	}
	next.Abandoned = without(union(next.Abandoned, other.Abandoned), next.Lineage)
	next.LastRevision = max(next.LastRevision, other.LastRevision)
	if next.Deleted() && other.Deleted() {
		// If either side deleted the cluster without a leader, there may be writes after that
		// revision, which a restore of the latest state must not silently omit.
		next.EndUnknown = next.EndUnknown || other.EndUnknown
	}

	// The members may have followed either side, so the data may be on the machines of both. A move
	// brings it to those of the catalog.
	next.Voters = nil
	if !slices.Equal(next.holders(), other.holders()) {
		next.MovingFrom = union(next.holders(), other.holders())
	}

	// A name that only the other side has used is rejected, and so does not reach the root.
	clients := d.combinedClientNames()
	next.FormerServerNames = union(next.FormerServerNames, other.FormerServerNames,
		other.ServerNames)
	next.FormerClientNames = union(next.FormerClientNames, other.FormerClientNames,
		other.ClientNames)
	_ = next.setNames(next.ServerNames, clients) // they have been validated

	switch {
	case !other.Active() || next.Active():
		return next
	case d.requested:
		// The operator has recovered a cluster that the catalog shows as deleted.
		return next.in(active)
	}
	// Only this root has deleted the cluster. The other side may have accepted writes since then,
	// which the end of the retention must not erase.
	return next.in(active).displacedBy(next.ID, now)
}

// combinedClientNames returns the client certificates that a combined entry admits.
func (d divergence) combinedClientNames() []string {
	if d.current.descendsFrom(d.newer) {
		// The catalog has seen the other side's revocations, and may have reversed them.
		return d.current.ClientNames
	}
	if names := without(d.current.ClientNames, d.newer.FormerClientNames...); len(names) > 0 {
		return names
	}
	if names := without(d.newer.ClientNames, d.current.FormerClientNames...); len(names) > 0 {
		// The catalog has no name left, so the other side's replacements apply.
		return names
	}
	// Each side has revoked all names of the other. Without a name, the cluster would be open.
	return d.current.ClientNames
}

// displacedBy returns the active entry e as deleted. No operator has chosen to give up its data, so
// it gets the longest retention time, 10 years. An operator can shorten that, or undelete it.
func (e *Entry) displacedBy(id uint64, now time.Time) *Entry {
	// The cluster may have accepted writes under another root, and no leader has confirmed its last
	// revision. Without machines, deletion records that as EndUnknown. It keeps e.LastRevision,
	// from which archiveProgressOf starts.
	next := (&observation{now: now}).deletion(e, maxSeconds*time.Second)
	next.DisplacedBy = id
	return next
}
