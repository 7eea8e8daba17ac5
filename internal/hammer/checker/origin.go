package checker

import (
	"cmp"
	"maps"
	"slices"
)

// origin checks for values without a valid origin: values that were never written, written to
// another key, written later, or written by a rejected request. It also checks for deletes that no
// client requested.
func (h *History) origin(t *table) *Violation {
	for o := range h.all() {
		for _, seen := range o.Seen {
			if v := h.from(seen, *o); v != nil {
				return v
			}
		}
	}
	for i := range h.Watches {
		for _, e := range h.Watches[i].Events {
			if v := h.from(e.Version, e.operation(i)); v != nil {
				return v
			}
		}
	}
	return h.deletes(t)
}

// deletes checks for keys with more delete events than the delete requests can explain.
func (h *History) deletes(t *table) *Violation {
	deleteEvents := map[uint32][]knownVersion{}
	for _, v := range t.all {
		if v.Value == 0 && v.event != nil {
			deleteEvents[v.Key] = append(deleteEvents[v.Key], v)
		}
	}
	if len(deleteEvents) == 0 {
		return nil
	}
	open := map[uint32][]*Operation{} // deletes with an unknown outcome
	for o := range h.all() {
		for key := o.From; key < o.To && o.Kind == Delete && o.Outcome == Unknown; key++ {
			if deleteEvents[key] != nil {
				open[key] = append(open[key], o)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(deleteEvents)) {
		calls := open[key]
		slices.SortFunc(calls, func(a, b *Operation) int { return cmp.Compare(a.Call, b.Call) })
		for n, v := range deleteEvents[key] {
			if n < len(calls) && calls[n].Call <= v.event.At {
				continue
			}
			ops := []Operation{v.operation()}
			if before, ok := t.at(key, v.Revision-1); ok {
				ops = append(ops, before.operation())
			}
			return h.violation("origin", ops,
				"%s was deleted at revision %d without a matching delete request", h.name(key),
				v.Revision)
		}
	}
	return nil
}

func (h *History) from(seen Version, by Operation) *Violation {
	if seen.Value == 0 {
		return nil
	}
	wrong := func(text string, more ...Operation) *Violation {
		return h.violation("origin", append(more, by), "%s has the value %s, which %s",
			h.name(seen.Key), ValueText(seen.Value), text)
	}
	w := h.written(seen.Value)
	if w == nil {
		return wrong("no client wrote")
	}
	_, _, n := writer(seen.Value)
	switch {
	case w.Kind != Put && w.Kind != Change || w.From+n != seen.Key || seen.Key >= w.To:
		return wrong("was not written to this key", *w)
	case w.Call > by.Return:
		return wrong("was not written until later", *w)
	case w.Outcome == Refused:
		return wrong("comes from a rejected write", *w)
	case w.Outcome == Done && !w.wrote():
		return wrong("comes from a transaction whose condition was false", *w)
	case w.Outcome == Done && w.Revision != seen.Revision:
		return wrong("was written at another revision", *w)
	}
	return nil
}
