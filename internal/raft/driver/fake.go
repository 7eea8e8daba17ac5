package driver

import (
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// NewProposal returns a fake Proposal and a function that completes it, for testing code that is
// built on a Member. Giving up on the proposal returns ErrUnknown.
func NewProposal() (p Proposal, end func(result any, err error)) {
	b := &batch{done: make(chan struct{}), taken: true}
	m := new(Member)
	return Proposal{m, b, 0}, func(result any, err error) {
		m.proposals.mu.Lock()
		defer m.proposals.mu.Unlock()
		b.results = []any{result}
		b.err = err
		b.complete()
	}
}

// NewReading initializes r as a fake read and returns a function that completes it.
func NewReading(r *Reading) (end func(reached group.Index, err error)) {
	r.batch = &readBatch{done: make(chan struct{})}
	r.member = new(Member)
	r.reads = &r.member.reads
	// Set a leader, so that GiveUp does not return ErrNoLeader.
	r.member.status.Store(&publishedStatus{Status: core.Status{Leader: 1}})
	return func(reached group.Index, err error) {
		r.batch.index = reached
		r.batch.finish(err)
	}
}
