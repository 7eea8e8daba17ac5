package checker

import (
	"cmp"
	"slices"
	"time"
)

// moment is the call or return of an operation, or the arrival of an event, with its revision.
type moment struct {
	at       time.Duration
	revision int64
	wrote    bool // the revision belongs to a write
	witness
}

// realTime sweeps over the calls in time order, and compares each with the highest revision that
// was observed before it.
func (h *History) realTime(t *table) *Violation {
	var calls, returns []moment
	for o := range h.all() {
		if o.Outcome == Done {
			returns = append(returns, moment{o.Return, o.Revision, o.wrote(), witness{op: o}})
			if !o.Stale {
				calls = append(calls, moment{o.Call, o.Revision, o.wrote(), witness{op: o}})
			}
		} else if seen, ok := t.effects[o]; ok {
			calls = append(calls, moment{o.Call, seen.Revision, true, witness{op: o}})
		}
	}
	for i := range h.Watches {
		for j := range h.Watches[i].Events {
			e := &h.Watches[i].Events[j]
			returns = append(returns, moment{e.At, e.Revision, true, witness{event: e, watch: i}})
		}
	}
	byTime := func(a, b moment) int { return cmp.Compare(a.at, b.at) }
	slices.SortFunc(calls, byTime)
	slices.SortFunc(returns, byTime)
	highest, next := moment{}, 0
	for _, c := range calls {
		for ; next < len(returns) && returns[next].at < c.at; next++ {
			if returns[next].revision > highest.revision {
				highest = returns[next]
			}
		}
		if c.revision > highest.revision || c.revision == highest.revision && !c.wrote ||
			highest == (moment{}) {
			continue
		}
		ops := []Operation{highest.operation(), *c.op}
		if seen, ok := t.effects[c.op]; ok {
			ops = append(ops, seen.operation())
		}
		if c.revision < highest.revision {
			return h.violation("real time", ops,
				"the revision decreased from %d to %d", highest.revision, c.revision)
		}
		return h.violation("real time", ops,
			"a write received revision %d, which had already been observed before the write was "+
				"sent", c.revision)
	}
	return nil
}
