package driver

import (
	"fmt"
	"sync"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// changeTracker tracks the local configuration change in progress. It is safe for concurrent use.
type changeTracker struct {
	mu     sync.Mutex
	busy   bool    // between BeginChange and EndChange
	waiter *Change // the change that awaits its outcome, or nil
}

// Change is a pending local configuration change. changeTracker.mu guards the writes of seq,
// applied, result and err. result and err do not change once done is closed. Only the loop writes
// seq and sent, and sent may be read once the channel from Abandon is closed.
type Change struct {
	member        *Member
	dequeued      <-chan struct{} // see Dequeued
	seq           uint64          // zero until proposed
	expectedIndex group.Index     // Reconfiguration.If
	applied       bool            // applied, though the configuration may still be joint
	sent          bool            // may have reached a leader; set by Abandon
	done          chan struct{}
	result        any
	err           error
}

// BeginChange reserves the right to propose a configuration change. It returns false if another
// local change is in progress. Call EndChange to release the reservation.
func (m *Member) BeginChange() bool {
	t := &m.changes
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.busy {
		return false
	}
	t.busy = true
	return true
}

// EndChange releases the reservation made by BeginChange.
func (m *Member) EndChange() {
	m.changes.mu.Lock()
	m.changes.busy = false
	m.changes.mu.Unlock()
}

// CheckChange verifies that r can be proposed now. It returns r with its precondition filled in,
// and the current configuration.
func (m *Member) CheckChange(
	r group.Reconfiguration,
) (group.Reconfiguration, group.Configuration, error) {
	pos := m.applier.Position()
	switch {
	case pos.Index == 0:
		return r, pos.Config, fmt.Errorf(
			"%w: this member has not received its initial snapshot yet", ErrNotSent)
	case pos.Config.IsJoint():
		return r, pos.Config, group.ErrReconfiguring
	case r.If == 0:
		// The caller checks the change against this configuration, so it must not apply to another.
		r.If = pos.ConfigIndex
	case r.If < pos.ConfigIndex: // a higher index may only mean that this member lags
		return r, pos.Config,
			fmt.Errorf("%w: it is now at index %d, but the change expected index %d",
				group.ErrConfigChanged, pos.ConfigIndex, r.If)
	default:
		// The precondition is checked again when the change is applied.
	}
	return r, pos.Config, nil
}

// ProposeChange queues r for the loop. The loop calls wanted with the change's sequence number just
// before proposing it, and drops the change if wanted returns false. The caller must hold the
// reservation from BeginChange.
func (m *Member) ProposeChange(r group.Reconfiguration, wanted func(seq uint64) bool) *Change {
	c := &Change{member: m, expectedIndex: r.If, done: make(chan struct{})}
	m.changes.mu.Lock()
	m.changes.waiter = c
	m.changes.mu.Unlock()
	c.dequeued = m.Do(func(protocol *core.Core) []core.Event {
		last, _ := protocol.OwnChange()
		seq := last + 1
		if !wanted(seq) {
			return nil
		}
		m.changes.mu.Lock()
		c.seq = seq
		m.changes.mu.Unlock()
		return []core.Event{core.Reconfigure{Change: r}}
	})
	return c
}

// Dequeued returns a channel that is closed once the loop has proposed or dropped the change.
func (c *Change) Dequeued() <-chan struct{} { return c.dequeued }

// Done returns a channel that is closed when the result is available.
func (c *Change) Done() <-chan struct{} { return c.done }

// Result returns the state machine's result or the reason for rejection. Call it after Done is
// closed.
func (c *Change) Result() (any, error) { return c.result, c.err }

// Abandon makes the loop stop retrying the change. Once the returned channel is closed,
// AbandonResult can determine whether the change may still be applied.
func (c *Change) Abandon() <-chan struct{} {
	return c.member.Do(func(protocol *core.Core) []core.Event {
		if c.seq == 0 {
			return nil
		}
		_, c.sent = protocol.OwnChange()
		return []core.Event{core.ForgetChange{Seq: c.seq}}
	})
}

// AbandonResult returns the result of an abandoned change if it has completed, and otherwise an
// error that wraps cause and states whether it may still be applied. acked reports whether the
// channel from Abandon was closed.
func (c *Change) AbandonResult(cause error, acked bool) (any, error) {
	m := c.member
	m.changes.mu.Lock()
	m.changes.waiter = nil
	proposed := c.seq != 0
	applied := c.applied
	m.changes.mu.Unlock()
	select {
	case <-c.done:
		return c.Result() // completed in the meantime
	default:
	}
	// Until the loop has handled Abandon, it may still propose the change, and c.sent must not be
	// read. After that, the change may have reached a leader, or be in its joint configuration.
	mayTakeEffect := !acked || applied || c.sent
	switch {
	case mayTakeEffect:
		return nil, fmt.Errorf("%w: configuration change: %w", ErrUnknown, cause)
	case proposed && m.Leaderless():
		return nil, fmt.Errorf("%w: %w", ErrNoLeader, cause)
	default:
		return nil, fmt.Errorf("%w: %w", ErrNotSent, cause)
	}
}

// recordOutcomes records the outcome of the pending change, and completes it once it is rejected or
// the configuration is no longer joint.
func (t *changeTracker) recordOutcomes(outcomes []core.AppliedChange, pos group.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.waiter
	if c == nil {
		return
	}
	for _, outcome := range outcomes {
		// A change may be applied twice. The first outcome counts.
		if outcome.Seq == c.seq && !c.applied {
			c.applied = outcome.Err == nil
			c.result = outcome.Result
			c.err = outcome.Err
			if outcome.Err != nil {
				t.completeLocked()
				return
			}
		}
	}
	if c.applied && !pos.Config.IsJoint() {
		t.completeLocked()
	}
}

// recordSnapshot handles an installed snapshot, which may already include the pending change.
func (t *changeTracker) recordSnapshot(pos group.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.waiter
	if c == nil || c.seq == 0 {
		return // no change has been proposed
	}
	switch {
	case c.applied && !pos.Config.IsJoint():
		// The snapshot includes the entry that ends the joint configuration.
		t.completeLocked()
	case !c.applied && pos.ConfigIndex > c.expectedIndex:
		// The change applies only at expectedIndex, so no later entry can make it succeed.
		c.err = fmt.Errorf("%w: this member installed a snapshot with a newer configuration, "+
			"which may or may not include this change", ErrUnknown)
		t.completeLocked()
	default:
		// A later entry completes the change.
	}
}

// completeLocked wakes the waiter, whose result must be set.
func (t *changeTracker) completeLocked() {
	close(t.waiter.done)
	t.waiter = nil
}

// noteConfig reports applied configuration changes to the waiting caller, logs them and starts a
// flush.
func (m *Member) noteConfig(out core.Outcome) {
	if len(out.Applied.Changes) == 0 && len(out.Changes) == 0 {
		return
	}
	m.changes.recordOutcomes(out.Changes, out.Applied.Position)
	if len(out.Applied.Changes) > 0 {
		m.Flush() // removed members wait until the change is durable
		m.cfg.Logger.Info("applied configuration change", "index", out.Applied.Position.ConfigIndex,
			"config", fmt.Sprintf("%+v", out.Applied.Position.Config))
	}
}
