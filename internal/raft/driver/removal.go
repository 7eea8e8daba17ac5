package driver

import (
	"fmt"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// noteConfig reports applied configuration changes to the waiting caller, logs them and starts a
// flush.
func (m *Member) noteConfig(out core.Outcome) {
	if len(out.Applied.Changes) == 0 && len(out.Changes) == 0 {
		return
	}
	m.changes.applied(out.Changes, out.Applied.Position)
	if len(out.Applied.Changes) > 0 {
		m.Flush() // removed members wait until the change is durable
		m.cfg.Logger.Info("applied configuration change", "index", out.Applied.Position.ConfigIndex,
			"config", fmt.Sprintf("%+v", out.Applied.Position.Config))
	}
}

// removedElectionTimeouts is how many election timeouts a removed member waits for confirmation
// before it stops anyway.
const removedElectionTimeouts = 30

// tickRemoval returns ErrRemoved once a removed member is no longer needed for elections (see
// core.Removal), or after a timeout if the other members do not confirm the removal.
func (l *Loop) tickRemoval() error {
	pos := l.applier.Position()
	told, done := l.removal.state()
	if !told && !pos.Removed(l.cfg.ID) {
		return nil
	}
	if !done && !pos.Removed(l.cfg.ID) && l.core.HasActiveLeader() {
		l.removedTicks = 0 // one peer's word is not enough (invariant R63)
	}
	if l.removedTicks++; done || l.removedTicks > removedElectionTimeouts*l.cfg.ElectionTicks {
		return fmt.Errorf("%w (configuration index %d)", ErrRemoved, pos.ConfigIndex)
	}
	return nil
}

// Removed records that the given voter has durably applied this member's removal. This member stops
// with ErrRemoved once a majority of the other voters that it knows have confirmed.
func (m *Member) Removed(by group.MemberID) {
	pos := m.applier.Position()
	others := slices.DeleteFunc(slices.Clone(pos.Config.Voters), func(id group.MemberID) bool {
		return id == m.cfg.ID
	})
	m.removal.record(core.Notice{By: by, At: pos.ConfigIndex + 1, Voters: others}, pos)
}

// removal collects other members' confirmations of this member's removal. It is safe for concurrent
// use.
type removal struct {
	mu             sync.Mutex
	core           *core.Removal
	notified, done bool
}

func (d *removal) record(n core.Notice, pos group.Position) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notified = true
	d.done = d.done || d.core.Told(n, pos)
}

func (d *removal) state() (told, done bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.notified, d.done
}
