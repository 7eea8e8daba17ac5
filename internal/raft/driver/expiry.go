package driver

import (
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// This file fails proposals: after a timeout, while the member is suspended, and when it stops. The
// error must tell the caller whether a retry is safe (invariant R22). A queued batch will never be
// applied. A batch that has been taken may be, so its error wraps ErrUnknown.

// tick advances the clock, and fails the batches that have waited longer than Limits.WaitTicks.
// Without that limit, it only discards the queued batches whose commands have all been withdrawn.
func (p *proposals) tick(leaderless bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now++
	if assert.Enabled() {
		p.assertCountsLocked()
	}
	if p.limits.WaitTicks == 0 {
		p.discardWithdrawnLocked()
		return
	}
	p.expireLocked(p.limits.WaitTicks, leaderless, func(*batch) bool { return true })
}

// expireLimited fails the batches that were marked by LimitOutage and are older than ticks.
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
		case b.taken: // failLocked adds ErrUnknown
			return fmt.Errorf("not applied after %d ticks", ticks)
		default:
			return fmt.Errorf("%w: timed out after %d ticks", refusal, ticks)
		}
	})
}

// reject fails all current batches with cause. Unlike stop, it does not affect later commands.
func (p *proposals) reject(cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failLocked(func(*batch) error { return cause })
}

// failLocked fails the batches for which cause returns an error, and adds ErrUnknown to the error
// of those in flight. Those stay in flight, because the Core still proposes their sequence numbers,
// and LateResult reports their outcome.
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
	p.failQueuedLocked(cause)
}

// failQueuedLocked fails and dequeues the queued batches for which cause returns an error.
func (p *proposals) failQueuedLocked(cause func(*batch) error) {
	for _, b := range p.queue {
		if err := cause(b); err != nil {
			p.commands -= len(b.commands)
			p.bytes -= b.bytes
			b.fail(err)
		}
	}
	p.queue = slices.DeleteFunc(p.queue, func(b *batch) bool { return b.completed })
}

// discardWithdrawnLocked drops the queued batches whose commands have all been withdrawn. While the
// loop can propose nothing, they would otherwise fill the queue.
func (p *proposals) discardWithdrawnLocked() {
	p.failQueuedLocked(func(b *batch) error {
		anyRemains := slices.ContainsFunc(b.commands, func(c []byte) bool { return c != nil })
		if anyRemains {
			return nil
		}
		return ErrNotSent
	})
}

// stop fails queued batches with cause, and the batches in flight with ErrUnknown.
func (p *proposals) stop(cause error) {
	p.copying.Lock()
	defer p.copying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopErr != nil {
		return
	}
	p.stopErr = cause
	for _, b := range p.queue {
		b.fail(cause)
	}
	p.queue = nil
	for _, b := range p.inflight {
		b.lose(fmt.Errorf("%w: %w", ErrUnknown, cause))
	}
	p.inflight = nil
	p.inflightCommands = 0
}
