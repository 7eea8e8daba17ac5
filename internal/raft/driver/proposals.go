package driver

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/replica/core"
)

// Proposal is a submitted command. Proposals in the same batch share a Done channel.
type Proposal struct {
	member *Member
	batch  *batch
	index  int
}

// Submit queues a command to be proposed. The caller must call Result or GiveUp once, and must not
// modify command until then.
func (m *Member) Submit(command []byte) (Proposal, error) {
	if err := m.applier.Failure(); err != nil {
		return Proposal{}, err
	}
	b, i, err := m.proposals.add(command)
	return Proposal{m, b, i}, err
}

// LimitOutage subjects the proposal, and the others in its batch, to Config.OutageTicks.
func (p Proposal) LimitOutage() {
	if !p.batch.limited.Load() { // a store would invalidate the batch in other CPUs' caches
		p.batch.limited.Store(true)
	}
}

// Done returns a channel that is closed when the result is available.
func (p Proposal) Done() <-chan struct{} { return p.batch.done }

// Result returns the state machine's result or an error. Call it after Done is closed.
func (p Proposal) Result() (any, error) { return p.batch.result(p.index) }

// GiveUp stops waiting for the proposal. It returns the result if one is available. Otherwise it
// withdraws the command, and returns an error that wraps cause and states whether the command may
// still be applied, because a copy has been sent.
func (p Proposal) GiveUp(cause error) (any, error) {
	all := &p.member.proposals
	result, err := all.giveUp(p.batch, p.index, p.member.Leaderless, cause)
	if errors.Is(err, ErrUnknown) {
		all.copying.Lock()
		defer all.copying.Unlock()
	}
	return result, err
}

// Taken reports whether the command can no longer be withdrawn.
func (p Proposal) Taken() bool {
	p.member.proposals.mu.Lock()
	defer p.member.proposals.mu.Unlock()
	return p.batch.taken
}

// proposals queues commands and tracks the batches in flight. It is safe for concurrent use.
type proposals struct {
	limits Limits
	wake   func() // wakes the loop

	// copying is held by the loop from take until the Core has copied the batch. A caller may reuse
	// its command once it has a result, so GiveUp and stop wait for it. It is acquired before mu.
	copying sync.Mutex

	mu               sync.Mutex
	queue            []*batch // oldest first; new commands join the last batch
	commands         int      // commands in queue, including withdrawn ones
	expected         int      // requests in flight or queued when the last batch completed
	lastSize         int      // commands in the last batch that was taken
	bytes            int      // size of the commands in queue
	inflight         []*batch // proposed but not applied, oldest first
	inflightCommands int      // commands in inflight
	withdrawing      []*batch // batches whose withdrawals the Core has not received
	now              int      // ticks since startup
	stopped          error
}

// batch holds the commands for one log entry. Its fields are guarded by proposals.mu until done is
// closed, and are immutable afterward.
type batch struct {
	commands  [][]byte // withdrawn commands are nil
	bytes     int
	createdAt int // proposals.now when the batch was created
	taken     bool
	seq       uint64 // sequence number, once proposed
	// slots[i] is the index of commands[i] among the proposed commands. slots is nil if none was
	// withdrawn.
	slots []int
	// limited is set by LimitOutage, at any time.
	limited atomic.Bool
	// size is the number of proposed commands. abandoned lists the slots that were withdrawn after
	// that, in the order of withdrawal. The Core has received the first reported of them.
	size, reported int
	abandoned      []int
	// late is set when the first command is abandoned.
	late *lateResults

	done      chan struct{}
	completed bool // done has been closed
	results   []any
	err       error
}

// complete wakes the callers, at most once. results or err must already be set.
func (b *batch) complete() {
	if !b.completed {
		b.completed = true
		close(b.done)
	}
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
	if p.stopped != nil {
		p.mu.Unlock()
		return nil, 0, p.stopped
	}
	if p.commands >= p.limits.QueuedCommands ||
		p.commands > 0 && p.bytes+len(command) > p.limits.QueuedBytes {
		p.mu.Unlock()
		return nil, 0, ErrOverloaded
	}
	var b *batch
	if n := len(p.queue); n > 0 {
		b = p.queue[n-1]
	}
	if b == nil || len(b.commands) >= p.limits.BatchCommands ||
		b.bytes+len(command) > p.limits.BatchBytes {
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
	wake := p.commands == 1 || p.commands == p.expected
	p.mu.Unlock()
	if wake {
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
		if b.slots != nil {
			i = b.slots[i]
		}
		p.abandonLocked(b, i)
		return nil, &abandonedError{fmt.Errorf("%w: %w", ErrUnknown, cause), b.late, i}
	}
	p.bytes -= len(b.commands[i]) // its slot stays counted until the batch is taken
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
	if len(b.abandoned) == b.reported {
		p.withdrawing = append(p.withdrawing, b)
	}
	b.abandoned = append(b.abandoned, slot)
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

// appendWithdrawals appends the events for the commands that were abandoned since the last call.
func (p *proposals) appendWithdrawals(events []core.Event) []core.Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.withdrawing {
		recent := slices.Sorted(slices.Values(b.abandoned[b.reported:])) // may have duplicates
		b.abandoned = b.abandoned[:b.reported]
		w := core.Withdraw{Seq: b.seq}
		for position, slot := range b.slotsWithout(b.reported) {
			if _, found := slices.BinarySearch(recent, slot); found {
				w.Positions, b.abandoned = append(w.Positions, position), append(b.abandoned, slot)
			}
		}
		events = append(events, w)
		b.reported = len(b.abandoned)
	}
	p.withdrawing = nil
	return events
}

// bySlot returns the results of the version of the batch that was applied, indexed by slot. Each
// version is shorter than the one before, so the number of results identifies it.
func (b *batch) bySlot(results []any) []any {
	omitted := b.size - len(results)
	if omitted <= 0 || omitted > b.reported {
		return results
	}
	all := make([]any, b.size)
	for i, slot := range b.slotsWithout(omitted) {
		all[slot] = results[i]
	}
	return all
}

func (b *batch) result(i int) (any, error) {
	if b.slots != nil {
		i = b.slots[i]
	}
	if b.err != nil && b.late != nil {
		return nil, &abandonedError{b.err, b.late, i}
	} else if b.err != nil {
		return nil, b.err
	}
	return b.results[i], nil
}

// demand returns the requests that wait for the next batch. The number expected is how many were
// outstanding when the last batch completed.
func (p *proposals) demand() demand {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := demand{queued: p.commands, expected: p.expected,
		outstanding: max(p.expected, p.commands+p.inflightCommands)}
	if len(p.queue) > 1 { // the first batch is full
		d.expected = d.queued
	}
	return d
}

// take dequeues the oldest non-empty batch and returns it with its remaining commands, or nil.
func (p *proposals) take() (b *batch, commands [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) > 0 {
		b := p.queue[0]
		p.queue[0] = nil
		p.queue = p.queue[1:]
		b.taken = true
		commands := b.live()
		b.size, p.lastSize = len(commands), len(commands)
		for _, c := range commands {
			p.bytes -= len(c)
		}
		p.commands -= len(b.commands)
		if len(commands) > 0 {
			return b, commands
		}
	}
	p.queue = nil
	return nil, nil
}

// live returns the commands that have not been withdrawn, and fills slots if any were.
func (b *batch) live() [][]byte {
	left := false
	for _, c := range b.commands {
		left = left || c == nil
	}
	if !left {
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

// proposed records that b is in flight with sequence number seq.
func (p *proposals) proposed(b *batch, seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped != nil { // stopped since take
		b.lose(fmt.Errorf("%w: %w", ErrUnknown, p.stopped))
		return
	}
	b.seq = seq
	p.inflight = append(p.inflight, b)
	p.inflightCommands += len(b.commands)
}

// applied delivers the results of batch seq to its callers.
func (p *proposals) applied(seq uint64, results []any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Batches are applied in order, so an earlier one was part of a snapshot, and the loop has not
	// called lost yet.
	p.lostLocked(seq - 1)
	if len(p.inflight) == 0 || p.inflight[0].seq != seq {
		return
	}
	b := p.popLocked()
	if b.late != nil {
		b.late.Store(&outcome{results: b.bySlot(results)})
	}
	if !b.completed {
		p.expected = p.commands + p.inflightCommands + len(results)
		b.results, b.commands = b.bySlot(results), nil
		b.complete()
	}
}

// lost fails the batches in flight whose sequence number is at most seq. They were applied as part
// of a snapshot, so their results are unavailable.
func (p *proposals) lost(seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lostLocked(seq)
}

func (p *proposals) lostLocked(seq uint64) {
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

// ErrResultLost is an ErrUnknown for a request that is known to have been applied, but whose result
// is unavailable.
var ErrResultLost = fmt.Errorf("%w: the request was applied, but its result was lost because "+
	"this member installed a snapshot", ErrUnknown)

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
		b.late.Store(&outcome{err: err})
	}
	b.fail(err)
}

// tick fails the requests that have waited longer than WaitTicks. A copy of a proposed batch
// may still be applied. Without a limit, it only discards abandoned batches.
func (p *proposals) tick(leaderless bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now++
	if p.limits.WaitTicks == 0 {
		p.discardWithdrawn()
		return
	}
	p.expireLocked(p.limits.WaitTicks, leaderless, func(*batch) bool { return true })
}

// expireLimited is like tick, for the batches that were marked by LimitOutage.
func (p *proposals) expireLimited(ticks int, leaderless bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expireLocked(ticks, leaderless, func(b *batch) bool { return b.limited.Load() })
}

// expireLocked fails the selected batches that are older than ticks.
func (p *proposals) expireLocked(ticks int, leaderless bool, selected func(*batch) bool) {
	refusal := ErrNotSent
	if leaderless {
		refusal = ErrNoLeader
	}
	p.failLocked(func(b *batch) error {
		switch {
		case p.now-b.createdAt <= ticks || !selected(b):
			return nil
		case b.taken:
			return fmt.Errorf("not applied after %d ticks", ticks)
		}
		return fmt.Errorf("%w: timed out after %d ticks", refusal, ticks)
	})
}

// reject is like stop, but accepts later commands.
func (p *proposals) reject(cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failLocked(func(*batch) error { return cause })
}

// failLocked fails the batches for which cause returns an error, and adds ErrUnknown to the error
// of those in flight.
func (p *proposals) failLocked(cause func(*batch) error) {
	for _, b := range p.inflight {
		if b.completed {
			continue
		}
		if err := cause(b); err != nil {
			for slot := range b.size {
				p.abandonLocked(b, slot)
			}
			b.fail(fmt.Errorf("%w: %w", ErrUnknown, err))
		}
	}
	p.queue = slices.DeleteFunc(p.queue, func(b *batch) bool {
		err := cause(b)
		if err == nil {
			return false
		}
		p.commands -= len(b.commands)
		for _, c := range b.live() {
			p.bytes -= len(c)
		}
		b.fail(err)
		return true
	})
}

// discardWithdrawn frees the slots of batches whose commands have all been withdrawn.
func (p *proposals) discardWithdrawn() {
	p.queue = slices.DeleteFunc(p.queue, func(b *batch) bool {
		if slices.ContainsFunc(b.commands, func(c []byte) bool { return c != nil }) {
			return false
		}
		p.commands -= len(b.commands)
		b.fail(ErrNotSent)
		return true
	})
}

// stop fails queued batches with cause, and the batches in flight with ErrUnknown.
func (p *proposals) stop(cause error) {
	p.copying.Lock()
	defer p.copying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped != nil {
		return
	}
	p.stopped = cause
	for _, b := range p.queue {
		b.fail(cause)
	}
	p.queue = nil
	for _, b := range p.inflight {
		b.lose(fmt.Errorf("%w: %w", ErrUnknown, cause))
	}
	p.inflight, p.inflightCommands = nil, 0
}
