package driver

import (
	"fmt"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/core"
)

// proposals queues commands and tracks the batches in flight. It is safe for concurrent use.
type proposals struct {
	limits Limits
	wake   func() // wakes the loop

	// copying is held by the loop from take until the Core has copied the batch. A caller may reuse
	// its command once it has a result, so GiveUp and stop wait for it. It is acquired before mu.
	copying sync.Mutex

	// mu guards the fields below, and the batches.
	mu       sync.Mutex
	queue    []*batch // oldest first; new commands join the last batch
	commands int      // commands in queue, including withdrawn ones
	bytes    int      // size of the commands in queue, excluding withdrawn ones

	inflight         []*batch // proposed but not applied, in ascending seq
	inflightCommands int      // commands in inflight
	withdrawing      []*batch // batches whose withdrawals the Core has not received

	expected int   // requests in flight or queued when the last batch completed; see groupCommit
	lastSize int   // commands in the last batch that was taken
	now      int   // ticks since startup
	stopErr  error // once it is set, queue and inflight stay empty
}

// add queues a command and returns its batch and its index in that batch.
func (p *proposals) add(command []byte) (*batch, int, error) {
	if len(command) > p.limits.CommandBytes {
		return nil, 0, fmt.Errorf("%w: %d bytes, the maximum is %d", ErrTooLarge, len(command),
			p.limits.CommandBytes)
	}
	if command == nil {
		command = []byte{} // nil marks a withdrawn command
	}
	p.mu.Lock()
	if p.stopErr != nil {
		p.mu.Unlock()
		return nil, 0, p.stopErr
	}
	// An empty queue accepts a command of any size, which could otherwise never be proposed.
	exceedsBytes := p.commands > 0 && p.bytes+len(command) > p.limits.QueuedBytes
	if p.commands >= p.limits.QueuedCommands || exceedsBytes {
		p.mu.Unlock()
		return nil, 0, ErrOverloaded
	}
	var b *batch
	if n := len(p.queue); n > 0 {
		b = p.queue[n-1]
	}
	fits := b != nil && len(b.commands) < p.limits.BatchCommands &&
		b.bytes+len(command) <= p.limits.BatchBytes
	if !fits {
		b = &batch{done: make(chan struct{}), createdAt: p.now}
		if len(p.queue) == 0 {
			b.commands = make([][]byte, 0, p.lastSize) // consecutive batches have similar sizes
		}
		p.queue = append(p.queue, b)
	}
	i := len(b.commands)
	b.commands = append(b.commands, command)
	b.bytes += len(command)
	p.commands++
	p.bytes += len(command)
	// Only the first command, and the last one that group commit waits for, wake the loop. For the
	// others, the loop has set an alarm, or waits for a batch in flight.
	mustWake := p.commands == 1 || p.commands == p.expected
	p.mu.Unlock()
	if mustWake {
		p.wake()
	}
	return b, i, nil
}

// giveUp implements Proposal.GiveUp.
func (p *proposals) giveUp(b *batch, i int, leaderless func() bool, cause error) (any, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-b.done:
		return b.result(i)
	default:
	}
	if b.taken {
		// A copy may have been sent, so the command can still be applied (invariant R22).
		slot := b.slotOf(i)
		p.abandonLocked(b, slot)
		return nil, &abandonedError{fmt.Errorf("%w: %w", ErrUnknown, cause), b.late, slot}
	}
	// The command keeps its index, which the other callers' indexes depend on. It thus stays
	// counted in p.commands until the batch leaves the queue.
	p.bytes -= len(b.commands[i])
	b.bytes -= len(b.commands[i])
	b.commands[i] = nil
	if leaderless() {
		return nil, fmt.Errorf("%w: %w", ErrNoLeader, cause)
	}
	return nil, fmt.Errorf("%w: %w", ErrNotSent, cause)
}

// abandonLocked withdraws a proposed command from all future copies of its batch (invariant R31).
func (p *proposals) abandonLocked(b *batch, slot int) {
	if b.late == nil {
		b.late = new(lateResults)
	}
	listed := len(b.abandoned) > b.reportedCount
	if !listed {
		p.withdrawing = append(p.withdrawing, b)
	}
	b.abandoned = append(b.abandoned, slot)
}

// appendWithdrawals appends the events for the commands that were abandoned since the last call.
func (p *proposals) appendWithdrawals(events []core.Event) []core.Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.withdrawing {
		events = append(events, b.takeWithdrawal())
	}
	p.withdrawing = nil
	return events
}

// demand returns the requests that wait for the next batch. The number expected is how many were
// outstanding when the last batch completed.
func (p *proposals) demand() demand {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := demand{
		queued:      p.commands,
		expected:    p.expected,
		outstanding: max(p.expected, p.commands+p.inflightCommands),
	}
	if len(p.queue) > 1 { // the first batch is full, so waiting cannot make it larger
		d.expected = d.queued
	}
	return d
}

// take dequeues the oldest non-empty batch and returns it with its remaining commands, or nil.
func (p *proposals) take() (*batch, [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) > 0 {
		b := p.queue[0]
		p.queue[0] = nil
		p.queue = p.queue[1:]
		b.taken = true
		commands := b.assignSlots()
		b.size = len(commands)
		p.lastSize = len(commands)
		p.bytes -= b.bytes
		p.commands -= len(b.commands)
		if len(commands) > 0 {
			return b, commands
		}
	}
	p.queue = nil
	return nil, nil
}

// recordInflight records that b is in flight with sequence number seq.
func (p *proposals) recordInflight(b *batch, seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopErr != nil { // stopped since take
		b.lose(fmt.Errorf("%w: %w", ErrUnknown, p.stopErr))
		return
	}
	// deliverResults and failLost remove batches only from the front.
	if assert.Enabled() && len(p.inflight) > 0 {
		last := p.inflight[len(p.inflight)-1].seq
		assert.That(seq > last, "batch %d follows batch %d", seq, last)
	}
	b.seq = seq
	p.inflight = append(p.inflight, b)
	p.inflightCommands += len(b.commands)
}

// deliverResults delivers the results of batch seq to its callers. An error is fatal to the member.
func (p *proposals) deliverResults(seq uint64, results []any) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Batches are applied in order, so an earlier one was part of a snapshot, and the loop has not
	// called failLost yet.
	p.failLostLocked(seq - 1)
	if len(p.inflight) == 0 || p.inflight[0].seq != seq {
		return nil // stop or failLost has already completed the batch
	}
	// Without a result for its slot, a caller would panic, and take the whole process with it. The
	// batch stays in flight, so that stop fails it.
	minResults := p.inflight[0].size - p.inflight[0].reportedCount
	if len(results) < minResults {
		return assert.Failed("the state machine sets Entry.Results for at least %d commands of "+
			"batch %d, not for %d", minResults, seq, len(results))
	}
	b := p.popLocked()
	if b.late != nil {
		b.late.Store(&lateOutcome{results: b.bySlot(results)})
	}
	if !b.completed { // otherwise its callers have already received an error
		p.expected = p.commands + p.inflightCommands + len(results)
		b.results = b.bySlot(results)
		b.commands = nil
		b.complete()
	}
	return nil
}

// failLost fails the batches in flight whose sequence number is at most seq. They were applied as
// part of a snapshot, so their results are unavailable.
func (p *proposals) failLost(seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failLostLocked(seq)
}

func (p *proposals) failLostLocked(seq uint64) {
	for len(p.inflight) > 0 && p.inflight[0].seq <= seq {
		p.popLocked().lose(ErrResultLost)
	}
}

// popLocked removes and returns the oldest batch in flight.
func (p *proposals) popLocked() *batch {
	b := p.inflight[0]
	p.inflight = slices.Delete(p.inflight, 0, 1)
	p.inflightCommands -= len(b.commands)
	return b
}

// assertCountsLocked checks the counters against the batches. A counter that drifts up would
// eventually reject all commands with ErrOverloaded. It requires assert.Enabled.
func (p *proposals) assertCountsLocked() {
	if p.stopErr != nil {
		return
	}
	var commands, bytes, inflight int
	for _, b := range p.queue {
		commands += len(b.commands)
		bytes += b.bytes
	}
	for _, b := range p.inflight {
		inflight += len(b.commands)
	}
	assert.That(commands == p.commands, "%d commands are queued, not %d", p.commands, commands)
	assert.That(bytes == p.bytes, "%d bytes are queued, not %d", p.bytes, bytes)
	assert.That(inflight == p.inflightCommands, "%d commands are in flight, not %d",
		p.inflightCommands, inflight)
}
