package checker

import (
	"math"
)

// snapshots compares each response with the writes up to its revision.
func (h *History) snapshots(t *table) *Violation {
	for o := range h.all() {
		if v := h.snapshot(o, t); v != nil {
			return v
		}
	}
	return nil
}

func (h *History) snapshot(o *Operation, t *table) *Violation {
	if seen, ok := t.effects[o]; ok && o.Kind == Change {
		return h.condition(o, seen.Revision-1, t)
	}
	if o.Outcome != Done || o.Kind == Put {
		return nil
	}
	if v := h.checkKeyRange(o); v != nil {
		return v
	}
	revision := o.Revision
	if o.wrote() {
		revision-- // a write is evaluated against the previous revision
	}
	if o.Kind == Change {
		if v := h.condition(o, revision, t); v != nil || o.Held {
			return v
		}
	}
	for key := o.From; key < o.To; key++ {
		if v := h.checkKey(o, key, revision, t); v != nil {
			return v
		}
	}
	return nil
}

// checkKeyRange checks that a response contains only requested keys, in ascending order and without
// duplicates.
func (h *History) checkKeyRange(o *Operation) *Violation {
	next := o.From
	for _, seen := range o.Seen {
		if seen.Key < next || seen.Key >= o.To {
			return h.violation("snapshots", []Operation{*o},
				"the response contains %s, which is outside the requested range, duplicated or "+
					"out of order",
				h.name(seen.Key))
		}
		next = seen.Key + 1
	}
	return nil
}

// checkKey compares what o observed for a key with the state at revision.
func (h *History) checkKey(o *Operation, key uint32, revision int64, t *table) *Violation {
	last, written := t.at(key, revision)
	seen, ok := o.find(key)
	switch {
	case ok && seen.Revision > revision:
		return h.violation("snapshots", []Operation{*o},
			"at revision %d, %s has the later mod revision %d", revision, h.name(key),
			seen.Revision)
	case ok && last.Revision != seen.Revision:
		return h.violation("snapshots", append(t.proof(last), *o),
			"at revision %d, %s has mod revision %d, although it was changed at revision %d",
			revision, h.name(key),
			seen.Revision, last.Revision)
	case !ok && written && last.Value != 0 && !t.maybeDeleted(key, o.Return, revision):
		return h.violation("snapshots", append(t.proof(last), *o),
			"at revision %d, %s is missing, although it was written at revision %d", revision,
			h.name(key),
			last.Revision)
	}
	return nil
}

// condition compares the result of a Change's condition with the state at revision. If a Change
// without a response was applied, its condition must have been true.
func (h *History) condition(o *Operation, revision int64, t *table) *Violation {
	last, written := t.at(o.From, revision)
	held, ended, ops := o.Held, o.Return, []Operation{*o}
	if seen, ok := t.effects[o]; ok {
		held, ended, ops = true, math.MaxInt64, append(ops, seen.operation())
	}
	if t.maybeDeleted(o.From, ended, revision) {
		return nil
	}
	is := int64(0)
	if written && last.Value != 0 {
		is = last.Revision
	}
	if held == (is == o.Expect) {
		return nil
	}
	if written {
		ops = append(ops, t.proof(last)...)
	}
	return h.violation("snapshots", ops,
		"a transaction condition was evaluated incorrectly: at revision %d, %s had mod revision %d",
		revision,
		h.name(o.From), is)
}
