package host

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// contactTimeouts is the number of stall timeouts after which a member that cannot confirm a read
// has lost its group. An ordinary election takes less.
const contactTimeouts = 3

// Changed returns a channel that is closed when this member's state may have changed: after Applied
// has advanced, also because a snapshot has replaced the state (see LastRestore). One notification
// can cover many commands. The channel is also closed if the member has lost contact with its
// group, so that the next Read reports it. To stream changes, use Subscribe. To wait for a
// condition, get the channel before reading, so that no change is missed:
//
//	for {
//		changed := m.Changed()
//		if err := m.Read(ctx, look); err != nil || found {
//			return err
//		}
//		select {
//		case <-changed:
//		case <-m.Done():
//		case <-ctx.Done():
//		}
//	}
func (m *Member) Changed() <-chan struct{} { return m.changes.Next() }

// LastRestore returns the index of the latest snapshot from another member that replaced this
// member's state, or 0 if there has been none since Open. Apply was not called for the commands
// that such a snapshot covers, so anything derived from them outside the state must be rebuilt.
func (m *Member) LastRestore() Index { return m.changes.LastRestore() }

// runContactCheck wakes the callers of Changed and Subscribe if their silence does not come from an
// idle group. A read barrier detects every cause alike: a partition, a lost quorum or a stalled
// Apply, on voters and learners.
func (m *Member) runContactCheck() {
	for applied := m.Applied(); wait.For(m.ctx, m.cfg.stallTimeout()/2); applied = m.Applied() {
		if m.Applied() != applied || !m.changes.Awaited() {
			continue
		}
		// A member that is still applying commands is slow, but not lost.
		if m.confirmContact(m.ctx) != nil && m.Applied() == applied {
			m.contactLosses.Add(1)
			m.changes.Notify()
		}
	}
}

// confirmContact is a read barrier that fails if it takes longer than an election.
func (m *Member) confirmContact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, contactTimeouts*m.cfg.stallTimeout())
	defer cancel()
	err := m.readBarrier(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w (%v)", errNoProgress, err)
	}
	return err
}
