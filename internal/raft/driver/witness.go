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
	now, configured := m.core.Witness()
	before, wasConfigured := m.Witness()
	if !configured {
		if wasConfigured {
			m.witness.Store(nil)
		}
		return
	}
	if before.ID != now.ID {
		before = WitnessStatus{}
	}
	// Err need not be comparable. It changes only together with a counter.
	a, b := now, before.WitnessStatus
	if a.Err, b.Err = nil, nil; a == b {
		return
	}
	next := WitnessStatus{WitnessStatus: now, LastContact: before.LastContact}
	if now.Responses != before.Responses {
		next.LastContact = m.cfg.Now()
	}
	m.witness.Store(&next)
	if now.Record != before.Record && now.Record != m.cfg.WitnessRecord {
		m.cfg.Witness.Save(now.Record)
	}
	m.logWitness(before.WitnessStatus, now)
}

func (m *Member) logWitness(before, now core.WitnessStatus) {
	log, id := m.cfg.Logger, now.ID.String()
	switch {
	case now.Health == before.Health, now.Health == core.WitnessUnknown:
	case now.Health == core.WitnessHealthy:
		log.Info("witness is healthy", "witness", id)
	case now.Health == core.WitnessUnreachable:
		log.Warn("witness is unreachable", "witness", id, "error", now.Err)
	case now.Health == core.WitnessUnwritable:
		log.Warn("failed to write the witness record", "witness", id, "error", now.Err)
	default:
		log.Error("witness is unusable", "witness", id, "error", now.Err)
	}
	switch {
	case now.Engaged && !before.Engaged:
		log.Warn("witness engaged in place of an unavailable member", "witness", id,
			"by", now.Record.Member.String(), "term", now.Record.Term,
			"single-copy", now.SingleCopy)
	case before.Engaged && !now.Engaged:
		log.Info("witness released", "witness", id)
	}
	if now.Blocked && !before.Blocked {
		log.Warn("witness denied its vote because this member may have missed acknowledged "+
			"writes; waiting for the member that has them", "witness", id,
			"last-used-by", now.Record.Member.String(), "term", now.Record.Term)
	}
}
