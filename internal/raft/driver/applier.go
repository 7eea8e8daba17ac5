package driver

import "github.com/kvorum/kvorum/replica/core"

// Applier is the state of a member's apply goroutine, which applies all committed entries except
// the small ones that the loop applies inline. Its methods must be called from one goroutine.
type Applier struct {
	*Member
	pending []core.Apply // not yet reported; they accumulate while the member is suspended
	spare   []core.Apply // the last contents of Applies, kept for their memory
	out     core.Outcome // of Apply, until Applied reports it
}

// NewApplier returns the Applier for m. Call it only once.
func (m *Member) NewApplier() *Applier { return &Applier{Member: m} }

// Apply applies the queued entries and completes the proposals among them. If it reports that there
// were any, the caller must call Applied next. An error is fatal to the member.
func (a *Applier) Apply() (applied bool, err error) {
	a.runRepair()
	a.spare = a.Applies.take(a.spare)
	a.pending = append(a.pending, a.spare...)
	if len(a.pending) == 0 {
		return false, nil
	}
	if !a.isSuspended() {
		a.out, err = a.applyAndReport(a.pending)
		if err == nil {
			return true, nil
		}
		if !a.survives(err) {
			return true, err
		}
	}
	// The member is suspended. The entries stay in a.pending until a repair or a snapshot has
	// replaced the state. The loop is woken once, so that handleFailure fails the waiting
	// requests.
	wasHolding := a.repairState.holding.Swap(true)
	if !wasHolding {
		a.Inbox.poke()
	}
	return false, nil
}

// Applied reports the result of Apply to the loop.
func (a *Applier) Applied() {
	out := a.out
	a.out = core.Outcome{}
	a.Inbox.put(Item{event: out.Applied, applyCount: len(a.pending)})
	clear(a.pending)
	a.pending = a.pending[:0]
	// Notify the caller of a configuration change only after queuing the Applied event. That caller
	// may propose the next change, which must not reach the Core before the event.
	a.noteConfig(out)
}

// applyAndReport applies entries and completes the proposals among them.
func (m *Member) applyAndReport(applies []core.Apply) (core.Outcome, error) {
	out, err := m.applier.Apply(applies)
	if err != nil {
		return out, err
	}
	return out, m.reportOutcome(out)
}

// reportOutcome passes applied entries to the observer and the journal, and the results of their
// batches to the callers. An error is fatal to the member.
func (m *Member) reportOutcome(out core.Outcome) error {
	if m.cfg.Observer != nil {
		m.cfg.Observer.Applied(out)
	}
	if len(out.Applied.Changes) > 0 && m.Leadership().Role == core.Leader {
		m.Journal.Reconfigured(out.Applied.Position.ConfigIndex, out.Applied.Position.Config)
	}
	for _, b := range out.Batches {
		if err := m.proposals.deliverResults(b.Seq, b.Results); err != nil {
			return err
		}
	}
	return nil
}
