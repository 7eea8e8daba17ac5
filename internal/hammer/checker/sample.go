package checker

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
)

const (
	// sampledKeys is the number of keys that Porcupine checks. Only the first sampledOperations
	// operations on each key are included.
	sampledKeys       = 12
	sampledOperations = 2000
)

// sampled has Porcupine search for a linearization of the operations on a sample of keys. It is a
// second opinion from code that does not assume revision order.
func (h *History) sampled(res *Verdict) *Violation {
	for _, key := range h.sample() {
		res.Sampled++
		err := history.Linearizable(h.keyHistory(key))
		broken := (*history.Violation)(nil)
		switch {
		case errors.As(err, &broken):
			var ops []Operation
			for _, o := range broken.Operations {
				ops = append(ops, h.Clients[o.Client][o.ExpectRevision])
			}
			return h.violation("linearizable", ops,
				"the operations on %s are not linearizable: no ordering explains their results",
				h.name(key))
		case err != nil:
			res.Undecided++
			if !errors.Is(err, history.ErrUndecided) {
				res.Notes = append(res.Notes, "porcupine: "+err.Error())
			}
		}
	}
	return nil
}

// sample returns evenly spaced keys from those that were used.
func (h *History) sample() []uint32 {
	used := map[uint32]bool{}
	top := uint32(0)
	for o := range h.all() {
		if o.Outcome == Done && o.To-o.From <= 2 {
			used[o.From] = true
			top = max(top, o.From)
		}
	}
	var keys []uint32
	distance := max(1, len(used)/sampledKeys)
	for key, n := uint32(0), 0; key <= top && len(keys) < sampledKeys; key++ {
		if used[key] {
			if n%distance == 0 {
				keys = append(keys, key)
			}
			n++
		}
	}
	return keys
}

// keyHistory converts the operations on one key to the format of package history. A Change becomes
// a Put
// or a Get, depending on its result; its condition is checked elsewhere. ExpectRevision, which
// those kinds do not use, carries the operation's number.
func (h *History) keyHistory(key uint32) history.History {
	var ops []*Operation
	for o := range h.all() {
		if o.From <= key && key < o.To && o.Outcome != Refused && !o.Stale &&
			(o.Outcome == Done || o.Kind != Read) {
			ops = append(ops, o)
		}
	}
	end := endOf(ops)
	var out history.History
	for _, o := range ops {
		if o.Call <= end {
			out = append(out, o.onKey(key, end))
		}
	}
	return out
}

func (o *Operation) onKey(key uint32, end time.Duration) history.Operation {
	c := history.Operation{
		Client: int(o.Client), ExpectRevision: int64(o.Number), Key: "k", Kind: history.Get,
		Call: int64(o.Call), Return: int64(o.Return), Outcome: history.Done, Revision: o.Revision,
	}
	switch {
	case o.Kind == Delete:
		c.Kind = history.Delete
	case o.Kind == Put, o.Kind == Change && (o.Held || o.Outcome == Unknown):
		c.Kind, c.Value = history.Put, ValueText(Value(o.Client, o.Number, key-o.From))
	}
	if o.Outcome == Unknown || o.Return > end {
		c.Outcome, c.Return, c.Revision = history.Unknown, 0, 0
		return c
	}
	if seen, ok := o.find(key); ok {
		c.KVs = []history.KV{{Key: "k", Value: ValueText(seen.Value), ModRevision: seen.Revision}}
	}
	return c
}

// endOf returns the time by which sampledOperations of the operations had returned.
func endOf(ops []*Operation) time.Duration {
	var returns []time.Duration
	for _, o := range ops {
		if o.Outcome == Done {
			returns = append(returns, o.Return)
		}
	}
	if len(returns) <= sampledOperations {
		return math.MaxInt64
	}
	slices.Sort(returns)
	return returns[sampledOperations-1]
}
