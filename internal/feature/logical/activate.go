package logical

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides how a creation ends. It does no I/O. Each step follows from the catalog and the
// machines' reports, so the janitor can take over from the request at any point.
//
// An in-place restore commits with the deletion of the cluster that it replaces. Until then, that
// cluster serves clients, and only the new one is rolled back. Afterward, the new one is activated
// unconditionally.

// creationOutcome is the result of decideCreation. A rollback erases the new cluster's data.
type creationOutcome string

const (
	creationUnchanged  creationOutcome = "unchanged"
	activateCluster    creationOutcome = "activate"
	deletePredecessor  creationOutcome = "delete predecessor"
	rollBackAsOutdated creationOutcome = "roll back: outdated"
	rollBackAsOpen     creationOutcome = "roll back: open"
	rollBackAfterFault creationOutcome = "roll back: fault"
)

// decideCreation returns the next step for a new cluster. faulty is set once firstFault has
// reported a problem for createTimeout.
func (o *observation) decideCreation(e *Entry, faulty bool) creationOutcome {
	inPlace, old := e.Replaces != 0, o.entries[e.Replaces]
	ready := isReady(e, o.machines)
	switch {
	case e.Phase != creating:
		return creationUnchanged
	case old != nil && old.ReplacedBy == e.ID:
		// The restore has committed. A rollback would leave the tenant without a cluster.
		return activateCluster
	case inPlace && !e.mayReplace(old):
		// The restore would undo an update or a deletion that an operator has made meanwhile.
		return rollBackAsOutdated
	case ready && inPlace:
		// The old cluster stops first, so that the two never accept writes at the same time.
		return deletePredecessor
	case ready:
		return activateCluster
	case e.MustBeClosed && isOpen(e, o.machines):
		// The imported data has authentication disabled, and waiting does not change that.
		return rollBackAsOpen
	case faulty:
		return rollBackAfterFault
	}
	return creationUnchanged
}

// mayReplace reports whether old is still as it was when its in-place restore e began.
func (e *Entry) mayReplace(old *Entry) bool {
	return old != nil && old.Active() && proto.Equal(old.settings(), e.settings())
}

// creationStep returns the next change of the catalog for a new cluster, or nil. fault is a result
// of firstFault that has lasted for createTimeout, or "".
func (o *observation) creationStep(id uint64, fault string) *Entry {
	e := o.entries[id]
	if e == nil { // this machine has failed to process the record, and will retry
		return nil
	}
	switch o.decideCreation(e, fault != "") {
	case activateCluster:
		return e.in(active)
	case deletePredecessor:
		old := o.deletion(o.entries[e.Replaces], 0)
		old.ReplacedBy = id
		return old
	case rollBackAsOutdated:
		return e.rolledBack("another command has updated or deleted the logical cluster during " +
			"the restore")
	case rollBackAsOpen:
		return e.rolledBack(e.whyClosed())
	case rollBackAfterFault:
		return e.rolledBack(fault)
	}
	return nil
}

func (e *Entry) rolledBack(failure string) *Entry {
	next := e.in(purged)
	next.Failure = failure
	return next
}

// isReady reports whether each machine of a new cluster has a voter that can serve clients.
func isReady(e *Entry, machines []*machineStatus) bool {
	ready := 0
	for _, s := range machines {
		report := s.Clusters[e.ID]
		switch {
		case !slices.Contains(e.Machines, s.name):
		case report.Version != e.Version, report.isFailing():
		case !report.Member.GetReady(), !report.Member.Settled:
		case e.RootHash != nil && !report.HasRootPassword, e.MustBeClosed && report.Anonymous:
			// The first clients would be admitted without authentication.
		default:
			ready++
		}
	}
	return ready == len(e.Machines)
}

// firstFault returns a problem of a new cluster that waiting is unlikely to solve, or "".
func firstFault(e *Entry, machines []*machineStatus) string {
	for _, name := range e.holders() {
		i := slices.IndexFunc(machines, func(s *machineStatus) bool { return s.name == name })
		if !e.uses(name) && hasLeader(e, machines) {
			continue // the importing machine is needed only as a source
		}
		if i < 0 || machines[i].err != nil {
			return fmt.Sprintf("machine %s does not respond", name)
		}
		if c := machines[i].Clusters[e.ID]; c.isFailing() {
			return fmt.Sprintf("machine %s: %s", name, c.Problem)
		}
	}
	if isImportLost(e, machines) {
		return "a machine lost the imported data before it had enough copies"
	}
	return ""
}

// isImportLost reports whether all machines of an import confirm that too few voters remain for a
// quorum. The lack of a leader proves nothing, because an election can be slow.
func isImportLost(e *Entry, machines []*machineStatus) bool {
	switch {
	case e.MovingFrom == nil:
		// It is no import, or one by release 0.3.0, which does not record the importing machine.
		return false
	case hasLeader(e, machines), len(unlisted(e.holders(), machines)) > 0:
		return false
	}
	running := make(map[group.MemberID]bool)
	for _, s := range machines {
		report := s.Clusters[e.ID]
		id := group.MemberID(report.Member.GetId())
		switch {
		case !e.isHeldBy(s.name):
		case s.err != nil, report.Version != e.Version, report.isFailing():
			// The machine may have a voter that has yet to start.
			return false
		default:
			running[id] = true
		}
	}
	// The members may be in different configurations, and a quorum of any of them is enough.
	for _, s := range machines {
		voters := s.Clusters[e.ID].Voters
		votes := 0
		for _, id := range voters {
			if running[id] {
				votes++
			}
		}
		if quorum.Reached(votes, len(voters), false) {
			return false
		}
	}
	return true
}

// mayGiveUp reports whether a fault may roll back a creation whose request has ended. gone lists
// the drained and the removed machines.
func mayGiveUp(e *Entry, machines []*machineStatus, gone []string) bool {
	switch {
	case e.Replaces != 0:
		// An in-place restore must not complete much later, because the cluster that it replaces
		// keeps accepting writes.
		return true
	case e.isHeldBy(gone...), isImportLost(e, machines):
		// The creation can never complete.
		return true
	}
	// A repair can still complete it, even on a machine that a restored root does not list yet.
	return false
}
