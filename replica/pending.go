package replica

import (
	"context"

	"github.com/kvorum/kvorum/internal/raft/driver"
)

// Propose and Read start a request and wait for it. Submit and BeginRead only start it, so that one
// goroutine can wait for many requests.

// pending is a request that has been started.
type pending[R any] interface {
	Done() <-chan struct{}
	Result() (R, error)
	GiveUp(cause error) (R, error)
}

// await waits until p completes or ctx is done.
func await[R any, P pending[R]](ctx context.Context, p P) (R, error) {
	canceled := ctx.Done()
	if canceled == nil { // a receive is much cheaper than a select
		<-p.Done()
		return p.Result()
	}
	select {
	case <-p.Done():
		return p.Result()
	case <-canceled:
		return p.GiveUp(context.Cause(ctx))
	}
}

// Proposal is a command submitted with Submit. Proposals in the same batch share a Done channel.
// It has no deadline; Limits.WaitTicks describes how long it waits for a quorum.
type Proposal struct{ proposal driver.Proposal }

// Submit is the asynchronous form of Propose. The caller must call Result or GiveUp once, and must
// not modify command until then.
func (m *Member) Submit(command []byte) (Proposal, error) {
	p, err := m.driver.Submit(command)
	if err == nil {
		p.LimitOutage()
	}
	return Proposal{p}, err
}

// NewProposal returns a fake Proposal and a function that completes it, for testing code that is
// built on a Member.
func NewProposal() (p Proposal, end func(result any, err error)) {
	p.proposal, end = driver.NewProposal()
	return p, end
}

// Done returns a channel that is closed when the result is available.
func (p Proposal) Done() <-chan struct{} { return p.proposal.Done() }

// Result returns what Propose would have returned. Call it after Done is closed.
func (p Proposal) Result() (any, error) { return p.proposal.Result() }

// GiveUp stops waiting for the proposal. It returns the result if one is available. Otherwise it
// withdraws the command if possible, and returns the error of a Propose whose context was canceled
// with cause.
func (p Proposal) GiveUp(cause error) (any, error) { return p.proposal.GiveUp(cause) }

// Reading is a read started with BeginRead. Reads that share a read index share a Done channel.
type Reading struct{ reading driver.Reading }

// BeginRead is the asynchronous form of Read. The caller must eventually call Result, GiveUp or
// Abandon.
func (m *Member) BeginRead() (*Reading, error) {
	r := new(Reading)
	if err := m.driver.BeginRead(&r.reading); err != nil {
		return nil, err
	}
	return r, nil
}

// BeginReadIndex is like BeginRead, but waits only until a quorum has confirmed the leader, which
// depends on no member's disk. The index that Result returns covers every command that was
// acknowledged before the call, but the state machine may not have reached it.
func (m *Member) BeginReadIndex() (*Reading, error) {
	r := new(Reading)
	if err := m.driver.BeginReadIndex(&r.reading); err != nil {
		return nil, err
	}
	return r, nil
}

// NewReading is like NewProposal for a Reading.
func NewReading() (r *Reading, end func(reached Index, err error)) {
	r = new(Reading)
	return r, driver.NewReading(&r.reading)
}

// Done returns a channel that is closed when the result is available.
func (r *Reading) Done() <-chan struct{} { return r.reading.Done() }

// Result returns what Read would have returned. Call it after Done is closed.
func (r *Reading) Result() (Index, error) { return r.reading.Result() }

// Abandon stops waiting for the read and releases its slot in Limits.WaitingReads. It returns the
// error of a Read whose context was canceled with cause.
func (r *Reading) Abandon(cause error) error {
	_, err := r.reading.GiveUp(cause)
	return err
}

// GiveUp is like Abandon but discards the error. It is safe to call more than once.
func (r *Reading) GiveUp() { _, _ = r.reading.GiveUp(context.Canceled) }
