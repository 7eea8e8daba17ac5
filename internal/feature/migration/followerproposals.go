package migration

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Proposal is a request that was submitted with Follower.Submit. It is safe for concurrent use.
type Proposal struct {
	id   uint64
	kind raftpb.EntryType
	data []byte
	// leaderTerm, if not 0, is the term that this member must lead for the proposal to be sent.
	leaderTerm group.Term
	done       chan struct{}
	// leaderless reports whether the member has no leader. release is called once, when the core
	// drops the proposal.
	leaderless func() bool
	release    func()
	deadline   int // the tick at which the request times out; owned by the core

	mu sync.Mutex
	// term is the only term in which the proposal can be appended, or 0 if it is not in flight.
	term     group.Term
	finished bool
	result   any
	err      error
}

// Done returns a channel that is closed when the result is available.
func (p *Proposal) Done() <-chan struct{} { return p.done }

// Result returns a *store.Result, or an error as described for Follower.Submit. Call it after Done
// is closed.
func (p *Proposal) Result() (any, error) { return p.result, p.err }

// GiveUp stops waiting for the proposal. It returns the result if one is available. Otherwise it
// returns an error that wraps cause and states whether the request may still be applied.
func (p *Proposal) GiveUp(cause error) (any, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.term != 0:
		p.finishLocked(nil, fmt.Errorf("%w: %w", replica.ErrUnknown, cause))
	case p.leaderless():
		p.finishLocked(nil, fmt.Errorf("%w: %w", replica.ErrNoLeader, cause))
	default:
		p.finishLocked(nil, fmt.Errorf("%w: %w", replica.ErrNotSent, cause))
	}
	return p.result, p.err
}

func (p *Proposal) finish(result any, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finishLocked(result, err)
}

func (p *Proposal) finishLocked(result any, err error) {
	if !p.finished {
		p.finished, p.result, p.err = true, result, err
		close(p.done)
	}
}

// setTerm sets p.term, and reports whether the caller is still waiting. The core is the only
// writer of p.term, and reads it without the lock.
func (p *Proposal) setTerm(term group.Term) (waiting bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.term = term
	return !p.finished
}

// outcome is the result of an entry whose request ID may belong to this member.
type outcome struct {
	id     uint64
	data   []byte
	result any
}

// proposals tracks this member's writes.
//
// etcd does not deduplicate requests, so a proposal may be sent again only if it is certain to be
// lost. A MsgProp normally has no term, and a former leader forwards it at any later time. This
// member sets the term, which makes Raft ignore the message in all other terms. A proposal that has
// not been applied before the first entry of a later term is therefore lost (invariant R41).
type proposals struct {
	// list holds the proposals in order of submission. It may still contain some that have been
	// deleted from byID.
	list   []*Proposal
	byID   map[uint64]*Proposal
	unsent []*Proposal
	// appliedTerm is the term of the last applied entry at the last call of resolve.
	appliedTerm group.Term
}

// propose queues a proposal.
func (c *followerCore) propose(p *Proposal) {
	all := &c.proposals
	p.deadline = c.ticks + c.waitTicks
	all.list, all.unsent, all.byID[p.id] = append(all.list, p), append(all.unsent, p), p
}

// send passes the queued proposals to the leader.
func (all *proposals) send(c *followerCore) {
	leader, term := c.leader(), c.term()
	for leader != 0 && len(all.unsent) > 0 {
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum()}
		for size := 0; len(all.unsent) > 0; all.unsent = all.unsent[1:] {
			p := all.unsent[0]
			if size += len(p.data); size > maxAppendBytes && len(m.Entries) > 0 {
				break
			}
			if p.leaderTerm != 0 && (leader != c.id || term != p.leaderTerm) {
				p.finish(nil, store.ErrLeaderChanged)
			}
			if p.setTerm(term) {
				m.Entries = append(m.Entries, &raftpb.Entry{Type: p.kind.Enum(), Data: p.data})
			} else {
				all.drop(p)
			}
		}
		switch {
		case len(m.Entries) == 0:
		case leader == c.id:
			m.From, m.Term = new(uint64(c.id)), new(uint64(term))
			c.caretaker.propose(c, m)
		default:
			c.send(leader, m)
		}
	}
}

// resolve completes the proposals that a job has applied, and queues those that are lost.
func (all *proposals) resolve(r jobResult) {
	for _, o := range r.outcomes {
		// Other members can use the same ID, because it has only 16 bits of the member ID.
		if p := all.byID[o.id]; p != nil && p.term != 0 && bytes.Equal(p.data, o.data) {
			p.finish(o.result, nil)
			all.drop(p)
		}
	}
	if r.job.snapshot == 0 && r.position.Term == all.appliedTerm {
		return
	}
	all.appliedTerm = r.position.Term
	for _, p := range all.pending() {
		switch {
		case p.term == 0 || p.term > r.position.Term:
		case r.job.snapshot != 0:
			p.finish(nil, fmt.Errorf("%w: this member installed a snapshot, which may include "+
				"the request", replica.ErrUnknown))
			all.drop(p)
		case p.term < r.position.Term:
			p.setTerm(0)
			all.unsent = append(all.unsent, p)
		}
	}
}

// expire fails the proposals that have timed out.
func (all *proposals) expire(c *followerCore) {
	for _, p := range all.pending() {
		if c.ticks <= p.deadline {
			break
		}
		_, _ = p.GiveUp(fmt.Errorf("not applied after %d ticks", c.waitTicks))
		all.drop(p)
	}
	all.unsent = slices.DeleteFunc(all.unsent, all.isDropped)
}

// stop fails all proposals. Those of the terms up to sealed are known to be lost.
func (all *proposals) stop(cause error, sealed group.Term) {
	for _, p := range all.pending() {
		switch {
		case p.term > sealed: // not wrapped, because callers retry after ErrCutOver
			p.finish(nil, fmt.Errorf("%w: %v", replica.ErrUnknown, cause))
		case p.leaderTerm != 0:
			p.finish(nil, store.ErrLeaderChanged)
		default:
			p.finish(nil, cause)
		}
		all.drop(p)
	}
}

// pending returns the proposals that have not been dropped, oldest first.
func (all *proposals) pending() []*Proposal {
	all.list = slices.DeleteFunc(all.list, all.isDropped)
	return all.list
}

func (all *proposals) isDropped(p *Proposal) bool { return all.byID[p.id] != p }

func (all *proposals) drop(p *Proposal) {
	if !all.isDropped(p) {
		delete(all.byID, p.id)
		p.release()
	}
}
