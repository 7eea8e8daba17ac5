package driver

import (
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// WitnessEnvironment performs the I/O for a member's witnesses. Its methods are called on the loop
// and must not block.
type WitnessEnvironment interface {
	// Call begins a call on a witness's store. The outcome is passed to Member.WitnessResult.
	Call(core.WitnessCall)
	// Save stores the newest record seen, for Config.WitnessRecord at the next start. It may lose
	// the latest ones, which only weakens the detection of rollbacks.
	Save(group.WitnessRecord)
}

// WitnessStatus is a member's view of its group's witness.
type WitnessStatus struct {
	core.WitnessStatus
	// LastContact is the time at which the witness's store last served a call, or zero.
	LastContact time.Time
}

// Witness returns the status of the group's witness, or false if there is none. It takes no locks.
func (m *Member) Witness() (WitnessStatus, bool) {
	if s := m.witness.Load(); s != nil {
		return *s, true
	}
	return WitnessStatus{}, false
}

// WitnessResult reports the outcome of a WitnessEnvironment.Call.
func (m *Member) WitnessResult(result core.WitnessResult) { m.Inbox.put(Item{event: result}) }

// BeginShutdown calls core.Core.BeginShutdown on the loop. It does not wait.
func (m *Member) BeginShutdown() {
	m.Do(func(c *core.Core) []core.Event {
		c.BeginShutdown()
		return nil
	})
}

// publishWitness makes changes of the witness's status visible to other goroutines, and logs them.
func (m *Member) publishWitness() {
	after, configured := m.core.Witness()
	before, wasConfigured := m.Witness()
	if !configured {
		if wasConfigured {
			m.witness.Store(nil)
		}
		return
	}
	if before.ID != after.ID {
		before = WitnessStatus{} // the status of a replaced witness is no basis for a comparison
	}
	if sameWitnessStatus(after, before.WitnessStatus) {
		return
	}
	next := WitnessStatus{WitnessStatus: after, LastContact: before.LastContact}
	if after.Responses != before.Responses {
		next.LastContact = m.cfg.Now()
	}
	m.witness.Store(&next)
	// Config.WitnessRecord was saved by an earlier boot.
	if after.Record != before.Record && after.Record != m.cfg.WitnessRecord {
		m.cfg.Witness.Save(after.Record)
	}
	m.logWitness(before.WitnessStatus, after)
}

// sameWitnessStatus ignores Err, which need not be comparable. It changes only together with a
// counter.
func sameWitnessStatus(a, b core.WitnessStatus) bool {
	a.Err = nil
	b.Err = nil
	return a == b
}

// logWitness logs changes of the witness's health, its engagement and a denied vote.
func (m *Member) logWitness(before, after core.WitnessStatus) {
	log := m.cfg.Logger
	id := after.ID.String()
	switch {
	case after.Health == before.Health, after.Health == core.WitnessUnknown:
		// There is no new health to log.
	case after.Health == core.WitnessHealthy:
		log.Info("witness is healthy", "witness", id)
	case after.Health == core.WitnessUnreachable:
		log.Warn("witness is unreachable", "witness", id, "error", after.Err)
	case after.Health == core.WitnessUnwritable:
		log.Warn("failed to write the witness record", "witness", id, "error", after.Err)
	default:
		log.Error("witness is unusable", "witness", id, "error", after.Err)
	}
	if after.Engaged && !before.Engaged {
		log.Warn("witness engaged in place of an unavailable member", "witness", id,
			"by", after.Record.Member.String(), "term", after.Record.Term,
			"single-copy", after.SingleCopy)
	}
	if before.Engaged && !after.Engaged {
		log.Info("witness released", "witness", id)
	}
	if after.Blocked && !before.Blocked {
		log.Warn("witness denied its vote because this member may have missed acknowledged "+
			"writes; waiting for the member that has them", "witness", id,
			"last-used-by", after.Record.Member.String(), "term", after.Record.Term)
	}
}
