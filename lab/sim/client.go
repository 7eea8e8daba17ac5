package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
)

// Bounds of all keys that clients use.
const (
	lowestKey  = "k"
	highestKey = "l"
)

// client issues operations sequentially, each to a random member.
type client struct {
	w  *world
	id int
	// seen holds the last observed version of each key, for compare-and-put.
	seen map[string]history.KV
	// only pins the client to one member, if it is not nil.
	only *member
	// revision is the auth revision at which the client got its token.
	revision uint64
	// retry makes the client repeat an operation until it succeeds.
	retry bool
}

// think waits for a random time and then issues the next operation.
func (c *client) think() {
	c.w.after(drawMean(c.w.rng, c.w.profile.thinkMean), func() {
		if c.w.healing {
			return
		}
		kind := opKind(c.w.drawWeighted(c.w.profile.opWeights[:]))
		c.call(kind, func(history.Operation) { c.think() })
	})
}

// drawWeighted returns a random index, with a probability that is proportional to its weight.
func (w *world) drawWeighted(weights []int) int {
	total := 0
	for _, n := range weights {
		total += n
	}
	i := 0
	for at := w.rng.IntN(total); at >= weights[i]; i++ {
		at -= weights[i]
	}
	return i
}

// call issues an operation. It calls done when the operation completes with any outcome or, if
// c.retry is set, when it succeeds.
func (c *client) call(what opKind, done func(history.Operation)) {
	w := c.w
	m := c.only
	if m == nil {
		m = pick(w.rng, w.active...)
	}
	r := &request{op: c.operation(what)}
	r.op.Client, r.op.Node = c.id, m.id.String()
	w.stamp++
	r.op.Call = w.stamp
	r.done = func(o history.Operation) {
		c.learn(o)
		w.after(drawTime(w.rng, 0, time.Millisecond), func() {
			if c.retry && o.Outcome != history.Done {
				c.call(what, done)
				return
			}
			done(o)
		})
	}
	switch {
	case !m.up || m.blank():
		w.after(drawTime(w.rng, 0, 100*time.Millisecond), func() { r.finish(w, history.Refused) })
	case m.paused && w.profile.lateTasks && (what == opGet || what == opRange):
		r.caller = w.identify(m, c, &r.op)
		m.readWhenResumed(r)
	case m.paused:
		w.after(readTimeout, func() { r.finish(w, history.Refused) }) // the request never arrives
	case what == opCompact:
		if r.command = w.driver.Compact(m.state.Revision()); r.command == nil {
			w.after(0, func() { done(r.op) })
			return
		}
		r.command = statemachine.Signed(r.command, w.asRoot(m))
		r.op.Kind = statemachine.KindCompact
		m.requests.add(m, r, writeTimeout)
	case w.deniesWrite(m, r, c):
		w.after(drawTime(w.rng, 0, time.Millisecond), func() { r.finish(w, history.Refused) })
	case what == opStaleGet || what == opStaleRange:
		m.serve(r)
	case what == opGet || what == opRange:
		m.reads.add(m, r, readTimeout)
	default:
		r.command = statemachine.Signed(w.driver.Encode(&r.op), r.caller)
		w.attribute(r)
		w.markDeletion(r)
		w.compress(m, r)
		m.requests.add(m, r, writeTimeout)
	}
}

func (c *client) operation(what opKind) history.Operation {
	w := c.w
	o := history.Operation{Key: fmt.Sprint(lowestKey, w.rng.IntN(w.profile.keys))}
	switch what {
	case opPut:
		o.Kind = history.Put
	case opDelete:
		o.Kind = history.Delete
	case opCompareAndPut:
		o.Kind = history.CompareAndPut
		if kv, ok := c.seen[o.Key]; ok {
			o.ExpectRevision, o.ExpectValue = kv.ModRevision, kv.Value
		}
	case opRange, opStaleRange:
		o.Kind, o.Key, o.End = history.Range, lowestKey, highestKey
	default:
		o.Kind = history.Get
	}
	o.Serializable = what == opStaleGet || what == opStaleRange
	if o.Kind == history.Put || o.Kind == history.CompareAndPut {
		w.values++
		o.Value = fmt.Sprint("v", w.values)
		if w.profile.tenants && w.values%4 == 0 {
			o.Value += deletionMark
		}
		if more := w.profile.valueBytes - len(o.Value); more > 0 {
			o.Value += strings.Repeat(".", w.rng.IntN(more+1))
		}
	}
	return o
}

// learn records what an operation read or wrote.
func (c *client) learn(o history.Operation) {
	if o.Outcome != history.Done {
		return
	}
	switch {
	case o.Kind == history.Put, o.Kind == history.CompareAndPut && o.Succeeded:
		c.seen[o.Key] = history.KV{Key: o.Key, Value: o.Value, ModRevision: o.Revision}
	case o.Kind == history.Range:
		clear(c.seen)
	default:
		delete(c.seen, o.Key)
	}
	if o.Kind != history.Delete {
		for _, kv := range o.KVs {
			c.seen[kv.Key] = kv
		}
	}
}

// record adds a finished operation to the history.
func (w *world) record(o history.Operation) {
	w.trace.note(string(o.Outcome), uint64(o.Client), uint64(o.Call), uint64(o.Revision))
	w.log.Debug("client", "operation", &o)
	switch {
	case o.Outcome == history.Refused:
		w.counts[Refusals]++
	case o.Outcome == history.Unknown:
		w.counts[Unknowns]++
	case o.Kind == statemachine.KindCompact:
		w.counts[Compactions]++
	case o.Kind == statemachine.KindLease:
		w.counts[LeaseCommands]++
	case o.Kind == kindBurst:
		w.counts[BurstWrites]++
	case o.Kind == statemachine.KindAuth: // counted by the admin
	case o.Kind == statemachine.KindLock: // counted by the lock service
	case o.Kind == statemachine.KindPastRead: // counted by the reader
	case o.Serializable:
		w.counts[ReadsStale]++
	case o.Kind == history.Get || o.Kind == history.Range:
		w.counts[Reads]++
	default:
		w.counts[Writes]++
	}
	switch o.Kind {
	case statemachine.KindCompact, statemachine.KindLease, statemachine.KindAuth,
		statemachine.KindLock, statemachine.KindPastRead, kindBurst:
	default:
		w.history = append(w.history, o)
	}
}
