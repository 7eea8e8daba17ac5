package sim

import (
	"errors"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
)

// request is an operation in flight at a member.
type request struct {
	op        history.Operation
	command   []byte
	caller    auth.Identity   // the caller
	proposal  driver.Proposal // for a write
	reading   driver.Reading  // for a linearizable read
	committed uint64          // the highest committed index when a linearizable read began
	result    any             // of a write
	err       error
	finished  bool
	done      func(history.Operation)
}

// finish completes the request. Only the first call has an effect.
func (r *request) finish(w *world, outcome history.Outcome) {
	if r.finished {
		return
	}
	r.finished = true
	r.op.Outcome = outcome
	w.stamp++
	r.op.Return = w.stamp
	w.record(r.op)
	if r.done != nil {
		r.done(r.op)
	}
}

// respond completes a write with its result.
func (r *request) respond(w *world, result any, err error) {
	r.result, r.err = result, err
	switch {
	case r.finished:
	case errors.Is(err, driver.ErrUnknown):
		if errors.Is(err, driver.ErrResultLost) {
			w.counts[BatchesLost]++
		} else {
			w.invariants.abandon(w, r)
		}
		r.finish(w, history.Unknown)
	case err != nil:
		r.finish(w, history.Refused)
	default:
		err := w.driver.Decode(&r.op, result)
		if errors.Is(err, statemachine.ErrDenied) {
			r.finish(w, history.Refused)
			return
		}
		if err != nil {
			w.fail("unexpected result of %s: %w", &r.op, err)
			return
		}
		r.finish(w, history.Done)
	}
}

// errTimeout is the cause when a client stops waiting.
var errTimeout = errors.New("the client timed out")

// requests holds the writes in flight at a member.
type requests struct{ waiting []*request }

func (q *requests) add(m *member, r *request, timeout time.Duration) {
	var err error
	if r.proposal, err = m.driver.Submit(r.command); err != nil {
		r.respond(m.w, nil, err)
		return
	}
	q.waiting = append(q.waiting, r)
	incarnation := m.incarnation
	m.w.after(timeout, func() {
		if !r.finished && m.incarnation == incarnation {
			result, err := r.proposal.GiveUp(errTimeout)
			r.respond(m.w, result, err)
		}
	})
	m.poll()
}

// collect completes the writes that have a result.
func (q *requests) collect(m *member) {
	waiting := q.waiting
	q.waiting = nil
	for _, r := range waiting {
		switch {
		case wait.IsClosed(r.proposal.Done()):
			result, err := r.proposal.Result()
			r.respond(m.w, result, err)
		case !r.finished:
			q.waiting = append(q.waiting, r)
		}
	}
}

// abandon gives all pending writes an unknown outcome when the member stops.
func (q *requests) abandon(m *member) {
	waiting := q.waiting
	q.waiting = nil
	for _, r := range waiting {
		r.finish(m.w, history.Unknown)
	}
}

// reads holds the linearizable reads in flight at a member.
type reads struct{ waiting []*request }

func (q *reads) add(m *member, r *request, timeout time.Duration) {
	m.w.after(timeout, func() {
		if !r.finished {
			_, _ = r.reading.GiveUp(errTimeout)
			r.finish(m.w, history.Refused)
		}
	})
	r.committed = m.w.invariants.lastCommitted
	if err := m.driver.BeginRead(&r.reading); err != nil {
		r.finish(m.w, history.Refused)
		return
	}
	q.waiting = append(q.waiting, r)
	m.poll()
}

// collect serves the reads whose read index has been applied, after a short delay.
func (q *reads) collect(m *member) {
	waiting := q.waiting
	q.waiting = nil
	for _, r := range waiting {
		if !wait.IsClosed(r.reading.Done()) {
			if !r.finished {
				q.waiting = append(q.waiting, r)
			}
			continue
		}
		index, err := r.reading.Result()
		if err != nil {
			r.finish(m.w, history.Refused)
			continue
		}
		m.w.invariants.checkReadIndex(m, r, index)
		m.after(drawTime(m.w.rng, 0, time.Millisecond), func() { m.serve(r) })
	}
}

// abandon fails all pending reads when the member stops.
func (q *reads) abandon(m *member) {
	waiting := q.waiting
	q.waiting = nil
	for _, r := range waiting {
		r.finish(m.w, history.Refused)
	}
}

// serve executes a read on the member's current state.
func (m *member) serve(r *request) {
	if r.finished {
		return
	}
	if m.failure() != nil || m.w.deniesRead(m, r) {
		r.finish(m.w, history.Refused)
		return
	}
	kvs, err := m.state.Read(r.op.Key, r.op.End)
	if err != nil {
		m.w.fail("member %s: %s: %w", m.id, &r.op, err)
		return
	}
	r.op.KVs, r.op.Revision = kvs, m.state.Revision()
	r.finish(m.w, history.Done)
}
