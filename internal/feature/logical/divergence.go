package logical

import (
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"
)

// This file classifies how a machine's entry of a cluster differs from the catalog's. merge.go
// decides what follows from that. It does no I/O.
//
// A version only counts changes, so it cannot show whether one entry has evolved from another. Each
// operator's decision therefore adds a random ID to Entry.Ancestry, as a commit does to a Git log.

// maxAbandoned limits Entry.Abandoned, and maxAncestry Entry.Ancestry.
const maxAbandoned, maxAncestry = 8, 32

// divergence is a cluster whose entry has a higher version on this machine than in the catalog.
// Either the catalog was restored from a backup, or the machine has followed another root.
type divergence struct {
	// newer is the machine's entry. current is the catalog's, or nil if the catalog has none.
	newer, current *Entry
	// rival is a cluster in the catalog that has the name, the port or a TLS name of newer. It is
	// nil unless newer is active, and current is missing, deleted or purged.
	rival *Entry
	// requested is set if an operator has recovered the cluster for this root.
	requested bool
}

// isRecovery reports whether newer stems from a recovery that the catalog lacks. If the catalog
// records it, the other machines set their copies aside, and copy the recovered data.
func (d divergence) isRecovery() bool {
	return d.newer.Lineage != "" && d.newer.Lineage != d.current.Lineage
}

// isDeletion reports whether newer deletes a cluster that is active in the catalog.
func (d divergence) isDeletion() bool { return d.current.Active() && !d.newer.live() }

// endsHistory reports whether newer replaces or deletes the data of the catalog's cluster, although
// no operator has requested that from this root.
func (d divergence) endsHistory() bool {
	if d.current == nil || d.requested {
		return false
	}
	return d.isRecovery() || d.isDeletion()
}

// isFastForward reports whether newer can be recorded as it is, whatever other machines report.
func (d divergence) isFastForward() bool {
	return d.rival == nil && !d.endsHistory() && d.descent() == continuation
}

// descent is how the decisions in a newer entry relate to those in the catalog's.
type descent int

const (
	// continuation has all decisions of the catalog, and no other root has added to them.
	continuation descent = iota
	// foreignContinuation has all decisions of the catalog, but another root made its last one.
	foreignContinuation
	// fork lacks a decision of the catalog, which recording it would undo.
	fork
)

func (d divergence) descent() descent {
	switch {
	case d.current == nil, d.current.Version == 0, !d.current.hasServed():
		// There is no decision to defend. Version 0 is an entry that a restore has only reserved.
		return continuation
	case !d.newer.descendsFrom(d.current):
		return fork
	case d.newer.Root != d.current.Root && !d.isRecovery():
		// A recovery is exempt, because chooseHistory applies a stricter test to it.
		return foreignContinuation
	}
	return continuation
}

// descendsFrom reports whether e includes the last decision of other.
func (e *Entry) descendsFrom(other *Entry) bool {
	own, theirs := e.Ancestry, other.Ancestry
	switch {
	case len(theirs) == 0:
		// Nothing records ancestry below level.ClusterMachines.
		return true
	case slices.Contains(own, theirs[len(theirs)-1]):
		return true
	}
	// A full list may have dropped that decision. But then it has also dropped all earlier ones,
	// so if other has its oldest element, the two have forked.
	return len(own) == maxAncestry && !slices.Contains(theirs, own[0])
}

// recordDecision extends the ancestry of e if it differs from old by a decision of root.
func (e *Entry) recordDecision(old *Entry, root string) {
	if !e.hasDecisionsOf(old) {
		e.Ancestry = appendLimited(old.Ancestry, rand.Uint32(), maxAncestry)
		e.Root = root
	}
}

// hasDecisionsOf reports whether two entries agree on whether, where and with which settings the
// cluster runs, and on the terms of its deletion. The progress of a move or a deletion is no
// decision, because any root can repeat it.
func (e *Entry) hasDecisionsOf(other *Entry) bool {
	return e.Active() == other.Active() &&
		e.Keep == other.Keep &&
		e.Released == other.Released &&
		e.Placed == other.Placed &&
		slices.Equal(e.Machines, other.Machines) &&
		proto.Equal(e.settings(), other.settings())
}

// appendLimited returns a copy of list that ends with last, and has at most limit elements.
func appendLimited[T any](list []T, last T, limit int) []T {
	dropped := max(len(list)+1-limit, 0)
	return append(slices.Clone(list[dropped:]), last)
}
