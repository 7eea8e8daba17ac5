package logical

import (
	"cmp"
	"time"
)

// This file decides when the data of a deleted cluster is erased. It does no I/O. Erasing takes
// three steps, and each machine checks the last one for itself:
//
//	deletion        the catalog stops the cluster, and starts the retention time
//	mayPurge        the catalog marks the entry as purged
//	stored.receive  a machine that receives that entry permits the erasure of its own files

// deletion returns the entry that deletes a cluster. keep is the retention time. If it is 0, a
// deleted cluster keeps its deadline, and an active one gets the default.
func (o *observation) deletion(e *Entry, keep time.Duration) *Entry {
	next := e.in(e.Phase)
	switch {
	case e.Phase == creating:
		// It has never served a client, so there is nothing to keep.
		next = e.in(purged)
		next.KeepUntil = o.now.UTC()
	case e.Active(), e.Deleted() && keep != 0:
		next.Phase = deleted
		next.Keep = cmp.Or(keep, DefaultKeep)
		next.KeepUntil = o.now.UTC().Add(next.Keep)
	}
	next.LastRevision = archiveProgressOf(e, o.machines).Revision
	if !e.Active() {
		return next
	}

	// The members are about to stop, so the entry must record which machines have the data.
	leader := leaderOf(e, o.machines)
	switch {
	case leader == nil:
		// A member that did not respond may have acknowledged writes after LastRevision.
		next.EndUnknown = true
		return next
	case hasMoved(e, o.machines):
		next = next.settled(o.machines, o.now)
	case e.MovingFrom == nil && !leader.Clusters[e.ID].Member.Settled:
		// A member is being replaced. As a move, that is resumed while the cluster is deleted.
		next = next.movedTo(e.Machines)
	}
	next.EndUnknown = false
	return next
}

// settled returns a copy of e whose move has finished. It requires hasMoved.
func (e *Entry) settled(machines []*machineStatus, now time.Time) *Entry {
	next := new(*e)
	next.MovingFrom = nil
	if !e.Deleted() {
		return next
	}
	next.Voters = leaderOf(e, machines).Clusters[e.ID].Members

	// A machine that missed the deletion may have accepted writes. Once the cluster has left that
	// machine, mayPurge no longer waits for its retention time, so the catalog's starts again.
	revision := archiveProgressOf(e, machines).Revision
	leftMachines := without(e.MovingFrom, e.Machines...)
	if revision > e.LastRevision && len(leftMachines) > 0 {
		next.LastRevision = revision
		next.KeepUntil = now.UTC().Add(e.Keep)
	}
	return next
}

// mayPurge reports whether the machines confirm that the retention time of a deleted cluster has
// ended. Any one of them can prevent the purge. gone lists the drained and the removed machines. It
// exempts only holders that the root no longer lists: a drained machine that is still in machines
// may have the data, and is checked like any other.
func mayPurge(e *Entry, machines []*machineStatus, gone []string) bool {
	for _, s := range machines {
		report := s.Clusters[e.ID]
		switch {
		case s.err != nil:
			// A holder that is down may have missed the deletion. Any other machine has no data.
			if e.isHeldBy(s.name) {
				return false
			}
		case report.Version != e.Version:
			// The machine has missed the deletion, or a restored catalog has missed an undelete.
			return false
		case report.Kept:
			// The machine received the deletion late, and its own retention time has not ended.
			return false
		case s.Now.Before(e.KeepUntil):
			// The clocks disagree, and one wrong clock must not erase data.
			return false
		}
	}
	// A holder that the root does not list may still return, as after a restore of the root.
	absent := unlisted(without(e.holders(), gone...), machines)
	return len(absent) == 0
}

// reception is what a machine does with a record of the catalog.
type reception int

const (
	acceptRecord  reception = iota // store the result of receive
	ignoreRecord                   // keep the machine's entry, which decideMerge then examines
	outrankRecord                  // the same, after raising its version above the record's
)

// receptionOf decides on a record for a machine that holds s.
func (s stored) receptionOf(record *Entry) reception {
	switch {
	case record.Version < s.Version:
		return ignoreRecord
	case record.isRolledBack() && (s.Active() || s.Deleted()):
		// A restored catalog has given up a creation that had succeeded, and has served clients.
		return outrankRecord
	}
	return acceptRecord
}

// receive returns what a machine that holds s stores when it accepts the entry e.
func (s stored) receive(e *Entry, hasData bool, now time.Time) stored {
	next := stored{Entry: e}
	switch {
	case e.Phase == purged:
		next.erase = s.mayErase(e, now)
	case e.Deleted() && s.hasSeenDeletion(e):
		next.keepUntil = s.keepUntil
	case e.Deleted() && hasData:
		// The member may have acknowledged writes until now, so the retention time starts now.
		next.keepUntil = now.UTC().Add(e.Keep)
	}
	return next
}

// mayErase reports whether a machine that holds s erases its files for the purged entry e. If not,
// the files remain until an operator deletes them.
func (s stored) mayErase(e *Entry, now time.Time) bool {
	switch {
	case s.erase:
		// The permission outlasts later versions of the purged entry.
		return true
	case s.Phase == creating:
		// This machine has never admitted a client to the cluster.
		return true
	case !s.hasSeenDeletion(e):
		// The machine has missed the deletion, or the catalog is that of an old backup.
		return false
	}
	return !now.Before(s.keepUntil)
}

// hasSeenDeletion reports whether s records the same deletion as e. The deadline identifies a
// deletion, because a cluster can be undeleted and deleted again.
func (s stored) hasSeenDeletion(e *Entry) bool {
	return s.Deleted() && s.KeepUntil.Equal(e.KeepUntil)
}
