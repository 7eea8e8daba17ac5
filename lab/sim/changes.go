package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// change is a membership change that was requested from a member.
type change struct {
	group.Reconfiguration
	// kind is the type of change, for logs and the trace.
	kind changeKind
	// at is the time of the request.
	at time.Duration
	// baseIndex is the configuration index that the caller saw. The change is initially conditional
	// on it (see the If field).
	baseIndex group.Index
	// appliedAt is the index of the entry that applied the change, or 0 if no member has applied
	// it.
	appliedAt group.Index
	outcome   history.Outcome
	err       error
	finished  bool
	taken     bool
	done      func(*change)
}

// context returns the state machine's payload for c. Learners that are not members yet are added to
// the member table.
func (w *world) context(c *change) []byte {
	joining := slices.DeleteFunc(slices.Clone(c.Learn), w.invariants.configs.now().Contains)
	lineage := ""
	if c.kind == changeAlone {
		lineage = "alone"
	}
	return w.driver.Context(joining, lineage)
}

// finish completes the change. Only the first call has an effect.
func (c *change) finish(w *world, outcome history.Outcome, err error) {
	if c.finished {
		return
	}
	c.finished, c.outcome, c.err = true, outcome, err
	w.trace.note(string(outcome), uint64(c.kind), uint64(c.If), uint64(c.appliedAt))
	w.log.Debug("change", "kind", c.kind, "outcome", outcome, "error", err, "if", c.If,
		"add", c.Add, "learn", c.Learn, "remove", c.Remove)
	switch outcome {
	case history.Done:
		w.counts[ChangesMade]++
		if c.appliedAt == 0 {
			w.fail("membership change %s was acknowledged, but no member has applied it: %+v",
				c.kind,
				c.Reconfiguration)
		}
	case history.Refused:
		w.noteRefusal(c)
	default:
		w.counts[ChangesUnknown]++
	}
	if c.done != nil {
		c.done(c)
	}
}

// noteRefusal counts a rejected change by reason, and checks that it was not applied.
func (w *world) noteRefusal(c *change) {
	if c.appliedAt != 0 {
		w.fail("membership change %s was rejected with %q, but entry %d applied it: %+v", c.kind,
			c.err, c.appliedAt,
			c.Reconfiguration)
	}
	switch {
	case errors.Is(c.err, group.ErrConfigChanged):
		w.counts[ChangesLate]++
	case errors.Is(c.err, group.ErrReconfiguring):
		w.counts[ChangesCrossed]++
	case errors.Is(c.err, store.ErrMemberRemoved):
		w.counts[IDsRefused]++
	case errors.Is(c.err, errBehind):
		w.counts[PromotionsRefused]++
	default:
		w.counts[ChangesRefused]++
	}
}

// changeTimeout is how long an operator waits for a change.
const changeTimeout = 5 * time.Second

// errBehind means that a learner was not promoted because it has not caught up.
var errBehind = errors.New("the learner has not caught up")

// changes tracks the membership change in flight at a member.
type changes struct {
	inflight *change
	proposal *driver.Change
	// left is closed once the event loop has dropped the change. It is nil while the caller is
	// waiting.
	left <-chan struct{}
}

func (q *changes) add(m *member, c *change) {
	if !m.up || !m.driver.BeginChange() {
		c.finish(m.w, history.Refused, group.ErrReconfiguring)
		return
	}
	m.w.open = append(m.w.open, c)
	q.propose(m, c)
	incarnation := m.incarnation
	m.w.after(changeTimeout, func() {
		if m.incarnation == incarnation && q.inflight == c && !c.finished {
			q.left = q.proposal.Abandon()
			m.poll()
		}
	})
	m.poll()
}

func (q *changes) propose(m *member, c *change) {
	r, _, err := m.driver.CheckChange(c.Reconfiguration)
	if err != nil {
		m.driver.EndChange()
		c.finish(m.w, history.Refused, err)
		return
	}
	q.inflight, q.left = c, nil
	q.proposal = m.driver.ProposeChange(r, func(seq uint64) bool {
		c.taken = true
		m.w.proposed[group.Origin{Member: m.id, Boot: m.log.Boot(), Seq: seq}] = c
		return true
	})
}

// collect completes the change in flight if it has a result or its caller has timed out.
func (q *changes) collect(m *member) {
	var err error
	switch {
	case q.inflight == nil:
		return
	case wait.IsClosed(q.proposal.Done()):
		_, err = q.proposal.Result()
	case q.left != nil && wait.IsClosed(q.left):
		_, err = q.proposal.AbandonResult(errTimeout, true)
	default:
		return
	}
	c := q.inflight
	q.inflight = nil
	m.driver.EndChange()
	switch {
	case err == nil:
		c.finish(m.w, history.Done, nil)
	case errors.Is(err, driver.ErrUnknown):
		c.finish(m.w, history.Unknown, err)
	default:
		c.finish(m.w, history.Refused, err)
	}
}

// abandon fails the change in flight when the member stops.
func (q *changes) abandon(m *member) {
	c := q.inflight
	*q = changes{}
	switch {
	case c == nil:
	case c.taken:
		c.finish(m.w, history.Unknown, nil)
	default:
		c.finish(m.w, history.Refused, nil)
	}
}
