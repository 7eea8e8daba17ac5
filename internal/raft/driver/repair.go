package driver

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// A member whose state machine has failed is suspended; see core.Repairable. The applier holds the
// committed entries, of which Raft hands out at most core.Limits.ApplyBytes. A repair, of a
// suspended member or of one that still applies entries, takes three steps:
//
//	Member.Repair       stages a peer's state
//	Loop.stepRepair     waits until the local log has the entry at which that state was taken
//	Applier.runRepair   replaces the state

// repairTimeouts is the number of election timeouts without progress after which a repair fails.
// The member may need a snapshot from the leader instead, which has to wait for the repair.
const repairTimeouts = 3

var errRepairStalled = errors.New("the member has not caught up with the copy that it received")

// repairs is the state of a repair that the member's goroutines share.
type repairs struct {
	active  atomic.Bool
	holding atomic.Bool            // the applier holds entries
	due     atomic.Pointer[repair] // handed from the loop to the applier
}

// repair is a staged state. It belongs to the loop, except while it is in repairs.due.
type repair struct {
	pos  group.Position
	done chan error
	err  error // the applier's result

	// committed is set once pos is committed. Its entry is durable when writes further appends have
	// completed.
	committed bool
	writes    int
	// idleTicks counts the ticks since the member advanced to the index reached.
	idleTicks int
	reached   group.Index
}

// Repair stages a peer's state, which r holds at pos, and then replaces the local state with it.
// The returned channel receives the result. Until then, neither Repair nor ReceiveSnapshot may be
// called.
func (m *Member) Repair(pos group.Position, r io.Reader) <-chan error {
	job := &repair{pos: pos, done: make(chan error, 1)}
	m.repairs.active.Store(true)
	if err := m.cfg.StateMachine.Stage(pos, r); err != nil {
		m.endRepair(job, fmt.Errorf("failed to receive the copy at index %d: %w", pos.Index, err))
	} else {
		m.Inbox.put(Item{staged: job})
	}
	return job.done
}

func (m *Member) endRepair(job *repair, err error) {
	m.repairs.active.Store(false)
	job.done <- err
}

// isSuspended reports whether the state machine has failed in a member that has a reason to keep
// running. The only voter has none.
func (m *Member) isSuspended() bool {
	return m.applier.Failure() != nil && !m.applier.Position().Config.IsQuorum(m.cfg.ID)
}

// survives reports whether err, from applying entries, only suspends the member. It does not
// consult the state machine, which a snapshot may have replaced since.
func (m *Member) survives(err error) bool {
	return errors.Is(err, core.ErrStateFailed) && !m.applier.Position().Config.IsQuorum(m.cfg.ID)
}

// BacklogFull reports whether the member is suspended, and its log, which it cannot truncate, has
// reached the limit. It is safe for concurrent use.
func (m *Member) BacklogFull() bool {
	return m.isSuspended() && m.cfg.Log.SizeBytes() > m.cfg.Limits.LogCatchUpBytes
}

// exceedsBacklog reports whether msg must be dropped to limit the log of a suspended member.
func (m *Member) exceedsBacklog(msg *raftpb.Message) bool {
	return msg.GetType() == raftpb.MsgApp && m.BacklogFull() && !m.repairs.active.Load()
}

// checkSuspended reports a failure of the state machine to the Core, and fails the requests that
// wait for the state machine.
func (l *Loop) checkSuspended() {
	cause := l.applier.Failure()
	if cause == nil {
		return
	}
	if !l.suspended {
		l.suspended = true
		l.events = slices.Insert(l.events, 0, core.Event(core.Suspend{}))
	}
	l.proposals.reject(cause)
	l.reads.reject(&l.queue, cause)
	l.indexReads.reject(&l.indexQueue, cause)
}

// tickRepair times a repair. It also wakes an applier that holds entries, because a snapshot from
// the leader may have ended the suspension.
func (l *Loop) tickRepair() {
	if l.repair != nil {
		l.repair.idleTicks++
	}
	if !l.isSuspended() && l.repairs.holding.Swap(false) {
		l.Applies.poke()
	}
}

// stepRepair hands a staged state to the applier as soon as that is safe.
func (l *Loop) stepRepair() {
	job := l.repair
	if job == nil {
		return
	}
	status := l.core.Status()
	if !job.committed && status.Committed >= job.pos.Index {
		job.committed, job.writes = true, l.writing
	}
	reached, due := status.Applied, status.Applied >= job.pos.Index
	if l.suspended {
		reached = min(status.Committed, job.pos.Index)
		due = job.committed && job.writes <= 0
		if due && status.Role == core.Leader && l.skipsEntries(status, job.pos) {
			// Leader-only tasks must see every entry. A transfer would not do, because the
			// other voters may be suspended too. The next iteration continues as a follower.
			l.events = append(l.events, core.StepDown{})
			due = false
		}
	}
	switch {
	case due:
		l.repair = nil
		l.applying++ // an inline apply would block the loop
		l.repairs.due.Store(job)
		l.Applies.poke()
	case reached != job.reached:
		job.reached, job.idleTicks = reached, 0
	case job.idleTicks > repairTimeouts*l.cfg.ElectionTicks:
		l.repair = nil
		l.endRepair(job, errRepairStalled)
	}
}

// skipsEntries reports whether a state that is repaired from a copy at pos has entries that the
// member has not seen applied. Those include the part of a batch that a failed Apply has written.
func (l *Loop) skipsEntries(status core.Status, pos group.Position) bool {
	return max(pos.Index, l.cfg.StateMachine.Position().Index) > status.Applied
}

// runRepair replaces the state if a repair is due.
func (a *Applier) runRepair() {
	job := a.repairs.due.Swap(nil)
	if job == nil {
		return
	}
	job.err = a.applier.Repair(a.cfg.Log, job.pos)
	job.pos = a.applier.Position()
	a.Inbox.put(Item{repaired: job})
}

// noteRepaired handles the result of runRepair.
func (l *Loop) noteRepaired(job *repair) {
	if l.applying--; job.err == nil {
		l.events = append(l.events, core.Repaired{Position: job.pos})
		l.noteReplaced(job.pos)
	}
	l.endRepair(job, job.err)
}
