package driver

import (
	"slices"
	"sync/atomic"

	"github.com/kvorum/kvorum/replica/core"
)

// batch holds the commands for one log entry. proposals.mu guards its fields, except for limited,
// and its methods require that lock. The fields that result reads do not change once done is
// closed, so result then needs no lock.
//
// A caller can give up at any time, so a command has three numbers:
//
//	index      in commands; assigned by add
//	slot       among the commands that remained when the batch was taken
//	position   among the commands of one version that the Core sends
//
// The first version has all slots. Each core.Withdraw creates a shorter one, and any version that
// was sent may be the one that is applied.
type batch struct {
	commands  [][]byte // those that were withdrawn from the queue are nil
	bytes     int      // their total size
	createdAt int      // proposals.now when the batch was created
	// limited is set by LimitOutage, at any time.
	limited atomic.Bool

	taken bool   // the batch has left the queue, so it may be applied
	seq   uint64 // sequence number, once proposed
	// slots[i] is the slot of commands[i]. slots is nil if none was withdrawn from the queue.
	slots []int
	// size is the number of slots.
	size int
	// abandoned lists the slots that were withdrawn after the batch was taken, in the order of
	// withdrawal.
	abandoned []int
	// reportedCount is the number of abandoned slots that have been passed to the Core.
	// Invariant: abandoned[:reportedCount] has no duplicates.
	reportedCount int
	// late is set when the first command is abandoned.
	late *lateResults

	done      chan struct{}
	completed bool  // done has been closed
	results   []any // by slot, unless err is set
	err       error
}

// slotOf returns the slot of commands[i].
func (b *batch) slotOf(i int) int {
	if b.slots == nil {
		return i
	}
	return b.slots[i]
}

// complete wakes the callers, at most once. results or err must already be set.
func (b *batch) complete() {
	if !b.completed {
		b.completed = true
		close(b.done)
	}
}

// slotsWithout returns the proposed slots, except for the first n that were abandoned.
func (b *batch) slotsWithout(n int) []int {
	gone := make([]bool, b.size)
	for _, slot := range b.abandoned[:n] {
		gone[slot] = true
	}
	var slots []int
	for slot := range gone {
		if !gone[slot] {
			slots = append(slots, slot)
		}
	}
	return slots
}

// takeWithdrawal returns the event for the slots that were abandoned since the last call, and
// counts them as reported.
func (b *batch) takeWithdrawal() core.Withdraw {
	// A timeout abandons all slots, including those that were abandoned before. The list is
	// rebuilt without such duplicates, because bySlot relies on its length.
	recent := slices.Sorted(slices.Values(b.abandoned[b.reportedCount:]))
	b.abandoned = b.abandoned[:b.reportedCount]
	w := core.Withdraw{Seq: b.seq}
	for position, slot := range b.slotsWithout(b.reportedCount) {
		if _, found := slices.BinarySearch(recent, slot); found {
			w.Positions = append(w.Positions, position)
			b.abandoned = append(b.abandoned, slot)
		}
	}
	b.reportedCount = len(b.abandoned)
	return w
}

// bySlot returns the results of the version of the batch that was applied, indexed by slot. Each
// version is shorter than the one before, so the number of results identifies it. At most
// b.reportedCount results may be missing.
func (b *batch) bySlot(results []any) []any {
	omitted := b.size - len(results)
	if omitted <= 0 {
		return results
	}
	all := make([]any, b.size)
	for i, slot := range b.slotsWithout(omitted) {
		all[slot] = results[i]
	}
	return all
}

// result returns the outcome of commands[i] in a completed batch.
func (b *batch) result(i int) (any, error) {
	slot := b.slotOf(i)
	switch {
	case b.err == nil:
		return b.results[slot], nil
	case b.late != nil:
		// The batch has failed while in flight, and LateResult may still learn its outcome.
		return nil, &abandonedError{b.err, b.late, slot}
	default:
		return nil, b.err
	}
}

// assignSlots numbers the commands that have not been withdrawn, and returns them in that order.
func (b *batch) assignSlots() [][]byte {
	anyWithdrawn := slices.ContainsFunc(b.commands, func(c []byte) bool { return c == nil })
	if !anyWithdrawn {
		return b.commands
	}
	var out [][]byte
	b.slots = make([]int, len(b.commands))
	for i, c := range b.commands {
		b.slots[i] = len(out)
		if c != nil {
			out = append(out, c)
		}
	}
	return out
}

// fail completes the batch with err, unless it is already complete.
func (b *batch) fail(err error) {
	if !b.completed {
		b.err = err
		b.complete()
	}
}

// lose is like fail, for a proposed batch whose results will never be available.
func (b *batch) lose(err error) {
	if b.late != nil {
		b.late.Store(&lateOutcome{err: err})
	}
	b.fail(err)
}
