package logical

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// violated reports a bug. It fails a test at once. In production, it fails only the step of one
// cluster, because the process has other tenants.
func violated(e *Entry, invariant string) error {
	return assert.Failed("%s, in logical cluster %s (%x, %s, version %d)", invariant, e.Name, e.ID,
		e.Phase, e.Version)
}

// successors is the life cycle in the package documentation. "" stands for no entry.
var successors = map[phase][]phase{
	"":       {creating},
	creating: {active, purged},
	active:   {active, deleted},
	deleted:  {deleted, active, purged},
	purged:   {purged},
}

// checkChange asserts the invariants of the package for an entry that is about to be proposed.
func checkChange(v *view, e *Entry) error {
	old := cmp.Or(v.entries[e.ID], new(Entry))
	// Only a leader's report ends a move, and until then any holder may be needed for a quorum.
	dropsHolder := e.MovingFrom != nil && len(e.holders()) < len(old.holders())
	switch {
	case e.check() != nil:
		return violated(e, "every machine can read the entry")
	case !slices.Contains(successors[old.Phase], e.Phase):
		return violated(e, fmt.Sprintf("the phase can follow %q", old.Phase))
	case e.Phase != creating && (e.Founders != nil || e.RootHash != nil):
		return violated(e, "only a new cluster is bootstrapped or gets a root password")
	case old.ID != 0 && (e.origin() != old.origin() || e.dirName() != old.dirName()):
		return violated(e, "the tenant and the directory never change")
	case e.FirstRevision < old.FirstRevision || e.LastRevision < old.LastRevision:
		return violated(e, "the recorded revisions never decrease")
	case dropsHolder:
		return violated(e, "a move lists every machine that may have its data")
	case old.Active() && !e.Active() && (e.Port != old.Port || e.admitsMoreThan(old)):
		return violated(e, "a deleted cluster keeps its clients away from the root")
	}
	return nil
}

// checkMerge asserts the invariants of the package for the entry that a merge is about to record.
func checkMerge(d divergence, outcome mergeOutcome, next *Entry) error {
	holds := func(side *Entry) bool { return len(without(side.holders(), next.holders()...)) == 0 }
	switch {
	case next.check() != nil:
		return violated(next, "every machine can read the entry")
	case next.Version < d.newer.Version:
		return violated(next, "the result of a merge replaces the machine's entry")
	case outcome == overruleNewer:
		if !d.endsHistory() {
			return violated(next, "only a recovery or a deletion is overruled")
		}
	case d.newer.Active() && !next.Active() && !next.isKept():
		return violated(next, "a merge keeps the data of a cluster that may have accepted writes")
	case !holds(d.newer), outcome == combineBoth && !holds(d.current):
		return violated(next, "a merge lists every machine that may have the data")
	case outcome == combineBoth && len(d.current.ClientNames) > 0 && len(next.ClientNames) == 0:
		return violated(next, "a fork does not open a cluster")
	}
	return nil
}
