package driver

import "errors"

// Proposal is a submitted command. Proposals in the same batch share a Done channel.
type Proposal struct {
	member *Member
	batch  *batch
	index  int // in batch.commands
}

// Submit queues a command to be proposed. The caller must call Result or GiveUp once, and must not
// modify command until then.
func (m *Member) Submit(command []byte) (Proposal, error) {
	// A suspended member could not deliver the result.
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
// still be applied, because a copy may have been sent.
func (p Proposal) GiveUp(cause error) (any, error) {
	all := &p.member.proposals
	result, err := all.giveUp(p.batch, p.index, p.member.Leaderless, cause)
	if errors.Is(err, ErrUnknown) {
		// The loop may be copying the command, which the caller may modify after the return.
		// The lock is taken only to wait for the end of that copy.
		all.copying.Lock()
		defer all.copying.Unlock()
	}
	return result, err
}

// Taken reports whether the loop has taken the command from the queue. From then on, the command
// may be applied even if its caller gives up.
func (p Proposal) Taken() bool {
	p.member.proposals.mu.Lock()
	defer p.member.proposals.mu.Unlock()
	return p.batch.taken
}
