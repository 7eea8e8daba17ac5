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

// repairState is the part of a repair that the member's goroutines share.
type repairState struct {
	active  atomic.Bool            // from Member.Repair until its result is available
	holding atomic.Bool            // the applier holds entries
	due     atomic.Pointer[repair] // handed from the loop to the applier
}

// repair is a staged state. It belongs to the loop, except while it is in repairState.due.
type repair struct {
	pos  group.Position // of the staged state; after runRepair, of the state machine
	done chan error     // has space for the one result
	err  error          // the applier's result

	committed bool // the entry at pos is committed
	// appendsAhead is meaningful once committed is set. It counts down the appends that were in
	// progress at that time. The entry at pos is durable once the count is 0 or less.
	appendsAhead int

	reachedIndex group.Index // the member's progress toward pos at the last check
	idleTicks    int         // ticks since reachedIndex last changed
}

// Repair stages a peer's state, which r holds at pos, and then replaces the local state with it.
// The returned channel receives the result. Until then, neither Repair nor ReceiveSnapshot may be
// called. The result may never arrive if the member stops.
func (m *Member) Repair(pos group.Position, r io.Reader) <-chan error {
	job := &repair{pos: pos, done: make(chan error, 1)}
	m.repairState.active.Store(true)
	if err := m.cfg.StateMachine.Stage(pos, r); err != nil {
		m.endRepair(job, fmt.Errorf("failed to receive the copy at index %d: %w", pos.Index, err))
		return job.done
	}
	m.Inbox.put(Item{staged: job})
	return job.done
}

// endRepair delivers the result. The flag is cleared first, because the receiver may start the next
// repair.
func (m *Member) endRepair(job *repair, err error) {
	m.repairState.active.Store(false)
	job.done <- err
}

// isSoleVoter reports whether this member is a quorum by itself.
func (m *Member) isSoleVoter() bool { return m.applier.Position().Config.IsQuorum(m.cfg.ID) }

// isSuspended reports whether the state machine has failed and the member keeps running. A sole
// voter stops instead, because no other voter needs its vote or its log.
func (m *Member) isSuspended() bool {
	return m.applier.Failure() != nil && !m.isSoleVoter()
}

// survives reports whether err, from applying entries, only suspends the member. Unlike
// isSuspended, it ignores Applier.Failure, which a snapshot may have cleared since err occurred.
func (m *Member) survives(err error) bool {
	return errors.Is(err, core.ErrStateFailed) && !m.isSoleVoter()
}

// BacklogFull reports whether the member is suspended, and its log, which it cannot truncate, has
// reached the limit. It is safe for concurrent use.
func (m *Member) BacklogFull() bool {
	return m.isSuspended() && m.cfg.Log.SizeBytes() > m.cfg.Limits.LogCatchUpBytes
}

// exceedsLogLimit reports whether msg must be dropped to limit the log of a suspended member. A
// repair lifts the limit, because it waits for the log to reach its state.
func (m *Member) exceedsLogLimit(msg *raftpb.Message) bool {
	return msg.GetType() == raftpb.MsgApp && m.BacklogFull() && !m.repairState.active.Load()
}

// handleFailure reports a failure of the state machine to the Core, and fails the requests that
// wait for the state machine.
func (l *Loop) handleFailure() {
	cause := l.applier.Failure()
	if cause == nil {
		return
	}
	if !l.coreSuspended {
		l.coreSuspended = true
		l.events = slices.Insert(l.events, 0, core.Event(core.Suspend{}))
	}
	l.proposals.reject(cause)
	l.reads.reject(&l.queue, cause)
	l.indexReads.reject(&l.indexQueue, cause)
}

// tickRepair times a repair. It also wakes an applier that holds entries, because a snapshot from
// the leader may have ended the suspension.
func (l *Loop) tickRepair() {
	if l.stagedRepair != nil {
		l.stagedRepair.idleTicks++
	}
	if l.isSuspended() {
		return
	}
	wasHolding := l.repairState.holding.Swap(false)
	if wasHolding {
		l.Applies.poke()
	}
}

// stepRepair hands a staged state to the applier as soon as that is safe.
func (l *Loop) stepRepair() {
	job := l.stagedRepair
	if job == nil {
		return
	}
	status := l.core.Status()
	if !job.committed && status.Committed >= job.pos.Index {
		job.committed = true
		job.appendsAhead = l.pendingAppends // the entry may be in any of the pending appends
	}
	switch l.nextRepairAction(job, status) {
	case repairReplace:
		l.stagedRepair = nil
		l.pendingApplies++ // an inline apply would block the loop
		l.repairState.due.Store(job)
		l.Applies.poke()
	case repairStepDown:
		// The next iteration continues the repair as a follower.
		l.events = append(l.events, core.StepDown{})
		l.trackRepair(job, status)
	case repairWait:
		l.trackRepair(job, status)
	}
}

// repairAction is what the loop does next for a staged state.
type repairAction int

const (
	repairWait     repairAction = iota // the member has not reached the staged state's entry
	repairStepDown                     // the member must first give up leadership
	repairReplace                      // the applier may replace the state
)

// nextRepairAction decides whether the staged state of job may replace the local state.
func (l *Loop) nextRepairAction(job *repair, status core.Status) repairAction {
	if !l.coreSuspended {
		// A member that works applies the entries itself, so the repair skips none.
		if status.Applied < job.pos.Index {
			return repairWait
		}
		return repairReplace
	}
	// A suspended member cannot apply. The entry must at least be durable in its log, or a crash
	// would leave the state machine ahead of the log (invariant R2).
	isDurable := job.committed && job.appendsAhead <= 0
	if !isDurable {
		return repairWait
	}
	// Leader-only tasks must see every entry. A leadership transfer would not do, because the other
	// voters may be suspended too.
	if status.Role == core.Leader && l.skipsEntries(status, job.pos) {
		return repairStepDown
	}
	return repairReplace
}

// trackRepair records the progress of a repair, and fails it after repairTimeouts without any.
func (l *Loop) trackRepair(job *repair, status core.Status) {
	reached := l.repairProgress(job, status)
	if reached != job.reachedIndex {
		job.reachedIndex = reached
		job.idleTicks = 0
		return
	}
	if job.idleTicks > repairTimeouts*l.cfg.ElectionTicks {
		l.stagedRepair = nil
		l.endRepair(job, errRepairStalled)
	}
}

// repairProgress returns the index that the member has reached on its way to the staged state.
func (l *Loop) repairProgress(job *repair, status core.Status) group.Index {
	if !l.coreSuspended {
		return status.Applied
	}
	// Commits beyond the staged state are no progress. They would hide a log write that hangs.
	return min(status.Committed, job.pos.Index)
}

// skipsEntries reports whether a repair from a copy at pos moves the state beyond the Core's
// applied index. A failed Apply may have written part of a batch, so the state machine's own
// position counts too.
func (l *Loop) skipsEntries(status core.Status, pos group.Position) bool {
	return max(pos.Index, l.cfg.StateMachine.Position().Index) > status.Applied
}

// runRepair replaces the state if a repair is due.
func (a *Applier) runRepair() {
	job := a.repairState.due.Swap(nil)
	if job == nil {
		return
	}
	job.err = a.applier.Repair(a.cfg.Log, job.pos)
	job.pos = a.applier.Position()
	a.Inbox.put(Item{repaired: job})
}

// noteRepaired handles the result of runRepair.
func (l *Loop) noteRepaired(job *repair) {
	l.pendingApplies--
	if job.err == nil {
		l.events = append(l.events, core.Repaired{Position: job.pos})
		l.noteReplaced(job.pos)
	}
	l.endRepair(job, job.err)
}
