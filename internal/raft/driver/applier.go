package driver

import "github.com/kvorum/kvorum/replica/core"

// Applier is the state of a member's apply goroutine, which applies all committed entries except
// the small ones that the loop applies inline. Its methods must be called from one goroutine.
type Applier struct {
	*Member
	applies []core.Apply // not yet reported; they accumulate while the member is suspended
	spare   []core.Apply
	out     core.Outcome
}

// NewApplier returns the Applier for m. Call it only once.
func (m *Member) NewApplier() *Applier { return &Applier{Member: m} }

// Apply applies the queued entries and completes the proposals among them. If it reports that there
// were any, the caller must call Applied next. An error is fatal to the member.
func (a *Applier) Apply() (any bool, err error) {
	a.runRepair()
	a.spare = a.Applies.take(a.spare)
	if a.applies = append(a.applies, a.spare...); len(a.applies) == 0 {
		return false, nil
	}
	if !a.isSuspended() {
		if a.out, err = a.apply(a.applies); !a.survives(err) {
			return true, err
		}
	}
	if !a.repairs.holding.Swap(true) {
		a.Inbox.poke() // see checkSuspended
	}
	return false, nil
}

// Applied reports the result of Apply to the loop.
func (a *Applier) Applied() {
	out := a.out
	a.out = core.Outcome{}
	a.Inbox.put(Item{event: out.Applied, applied: len(a.applies)})
	clear(a.applies)
	a.applies = a.applies[:0]
	// Notify the caller of a configuration change only after queuing the Applied event. That caller
	// may propose the next change, which must not reach the Core before the event.
	a.noteConfig(out)
}

// apply applies entries and completes the proposals among them.
func (m *Member) apply(applies []core.Apply) (core.Outcome, error) {
	out, err := m.applier.Apply(applies)
	if err == nil {
		m.complete(out)
	}
	return out, err
}

// complete delivers the results of applied batches to their callers.
func (m *Member) complete(out core.Outcome) {
	if m.cfg.Observer != nil {
		m.cfg.Observer.Applied(out)
	}
	for _, b := range out.Batches {
		m.proposals.applied(b.Seq, b.Results)
	}
}
