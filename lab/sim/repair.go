package sim

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Some runs corrupt the databases of all voters but one (invariant R80). The driver and the store
// suspend and repair a member as in production. This file stands in for package integrity.

// corruption is the state of a member's database.
type corruption struct {
	present bool
	// failsApply makes a later Apply fail, after which failed is set until the member restarts.
	failsApply, failed bool
	// unopenable is set while a bit of CURRENT is flipped.
	unopenable bool
	repaired   <-chan error // the result of the repair in progress, or nil
}

// drawCorruption enables corruption in one of 16 runs that would have used the small state machine.
// Those have no watchers, leases or users, whose models assume a readable database.
func drawCorruption(rng *rand.Rand, p *profile, o Options) {
	if rng.IntN(16) != 0 || p.realStore || o.Store == StoreMemory || p.members < 2 {
		return
	}
	p.corrupts, p.realStore, p.tenants, p.lossAt = true, true, false, 0
	p.faults = append(slices.DeleteFunc(p.faults, func(f fault) bool { return f == faultWipe }),
		faultCorrupt, faultCorrupt, faultCorrupt, faultCorrupt)
}

func (m *member) database() *store.Store { return m.state.(statemachine.StoreMachine).Store }

// failure implements core.Repairable's Failure.
func (m *member) failure() error {
	switch {
	case !m.w.profile.corrupts:
		return nil
	case m.corruption.failed:
		return store.ErrDamaged
	}
	return m.database().Failure()
}

// hasIntactPeer reports whether another voter has an intact database.
func (m *member) hasIntactPeer() bool {
	return slices.ContainsFunc(m.w.invariants.configs.now().Voters, func(id group.MemberID) bool {
		return id != m.id && !m.w.members[id-1].corruption.present
	})
}

// corrupt injects faultCorrupt.
func (m *member) corrupt() {
	pos := m.driver.Position()
	if m.corruption.present || m.paused || m.receiving || pos.Index == 0 ||
		pos.Config.IsQuorum(m.id) || !m.hasIntactPeer() {
		return
	}
	m.corruption = corruption{present: true, failsApply: m.w.rng.IntN(3) > 0}
	m.whenRunning(func() {
		if err := m.database().CopyMetadata(); err != nil {
			m.w.fail("member %s failed to copy its metadata: %w", m.id, err)
		} else if m.captured == nil && m.w.rng.IntN(2) == 0 {
			m.flipCurrent()
		}
	})
}

func (m *member) flipCurrent() {
	m.corruption.unopenable = !m.corruption.unopenable
	if err := m.disk.FlipBit(path.Join(statemachine.Dir, statedir.CurrentFile), 0); err != nil {
		m.w.fail("%w", err)
	}
}

// checkApply fails some calls of Apply on a corrupt database.
func (m *member) checkApply() error {
	c := &m.corruption
	if c.failsApply && !c.failed && !m.state.Position().Config.IsQuorum(m.id) &&
		m.w.rng.IntN(8) == 0 {
		c.failed = true
		m.w.counts[Suspensions]++
	}
	return m.failure()
}

// lacksConfiguration reports whether the database has failed to open, and the copy of its metadata
// was not found. Without CURRENT, the store may take the remains of an older database for its own.
func (m *member) lacksConfiguration() bool {
	return m.corruption.unopenable && m.database().Failure() != nil &&
		len(m.state.Position().Config.Voters) == 0
}

// reopenedCorrupt updates the state after a start. A crash may have interrupted a repair at any
// point.
func (m *member) reopenedCorrupt() {
	c := &m.corruption
	c.failed, c.repaired, m.receiving = false, nil, false
	if c.unopenable = m.failure() != nil; c.unopenable {
		c.present = true
		m.w.counts[Suspensions]++
	}
}

// tickRepair transfers leadership away from a corrupt member, and repairs it after a random time.
func (m *member) tickRepair() {
	w, c := m.w, &m.corruption
	select {
	case err := <-c.repaired:
		if c.repaired, m.receiving = nil, false; err == nil {
			w.counts[Repairs]++
			w.invariants.applied(m)
		}
		// As in production, a retry waits. A snapshot that the repair has held up could otherwise
		// never be received.
		return
	default:
	}
	if !c.present || m.receiving || w.rng.IntN(20) != 0 && !w.healing {
		return
	}
	switch source := pick(w.rng, w.active...); {
	case !m.hasIntactPeer(): // an operator has removed the last intact copy, so undo the fault
		if c.unopenable {
			m.flipCurrent()
		}
		*c = corruption{}
		m.captured = m.disk.Crash(w.rng, simdisk.KeepAll)
	case !source.up || source.paused || source.corruption.present || source.blank() ||
		w.net.isCut(source.id, m.id):
	case m.role == core.Leader && w.rng.IntN(2) == 0:
		m.step(core.TransferLeadership{To: source.id})
	default:
		m.repairFrom(source)
	}
}

func (m *member) repairFrom(source *member) {
	var stream bytes.Buffer
	view, err := source.state.View()
	if err == nil {
		_, err = view.WriteTo(&stream)
		err = errors.Join(err, view.Close())
	}
	if err != nil {
		m.w.fail("member %s failed to serialize its database: %w", source.id, err)
		return
	}
	m.receiving = true
	m.after(drawTime(m.w.rng, 0, 500*time.Millisecond), func() {
		m.w.log.Debug("repair", "member", m.id, "from", source.id, "index", view.Position().Index)
		m.maybeArm(8)
		m.corruption.repaired = m.driver.Repair(view.Position(), &stream)
	})
}

// Failure implements core.Repairable.
func (s observedState) Failure() error { return s.m.failure() }

// Repair implements core.Repairable.
func (s observedState) Repair(pos group.Position, catchUp func(group.StateMachine) error) error {
	if w := s.m.w; !w.healing && !s.m.mayFail && w.rng.IntN(4) == 0 {
		s.m.arm(w.rng.IntN(60), simdisk.DrawLoss(w.rng))
	}
	return s.m.replaced(s.m.database().Repair(pos, catchUp))
}

// Install implements group.StateMachine.
func (s observedState) Install(pos group.Position) error {
	return s.m.replaced(s.StateMachine.Install(pos))
}

func (m *member) replaced(err error) error {
	if err == nil && m.captured == nil {
		m.corruption = corruption{repaired: m.corruption.repaired}
	}
	return err
}
