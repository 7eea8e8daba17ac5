package checker

import (
	"cmp"
	"fmt"
	"slices"
)

// watched checks each watcher's events for order and completeness.
func (h *History) watched(t *table) *Violation {
	for i := range h.Watches {
		w := &h.Watches[i]
		if v := h.inOrder(i, w); v != nil {
			return v
		}
		if v := h.complete(i, w, t); v != nil {
			return v
		}
	}
	return nil
}

// inOrder checks the order of a watcher's events and progress notifications.
func (h *History) inOrder(n int, w *Watch) *Violation {
	for i := range w.Events {
		if reason := h.misplaced(w, i); reason != "" {
			var evidence []Operation
			for _, e := range w.Events[max(0, i-1) : i+1] {
				evidence = append(evidence, e.operation(n))
			}
			return h.violation("watch", evidence, "%s", reason)
		}
	}
	for _, notice := range w.Notices {
		if notice.Events == len(w.Events) || w.Events[notice.Events].Revision > notice.Revision {
			continue
		}
		late := w.Events[notice.Events]
		v := h.violation("watch", []Operation{late.operation(n)},
			"an event at revision %d arrived after a progress notification for revision %d",
			late.Revision, notice.Revision)
		v.Evidence = append([]Evidence{{
			Who: fmt.Sprintf("watcher %d", n+1), From: notice.At, To: notice.At,
			What: fmt.Sprintf("received a progress notification for revision %d", notice.Revision),
		}}, v.Evidence...)
		return v
	}
	return nil
}

// misplaced returns the reason why event i is invalid at its position, or "" if it is valid.
func (h *History) misplaced(w *Watch, i int) string {
	e := w.Events[i]
	switch {
	case e.Key < w.From || e.Key >= w.To:
		return fmt.Sprintf("a watcher received an event for %s, which is outside its key range",
			h.name(e.Key))
	case e.Revision <= w.After:
		return fmt.Sprintf("a watcher that started after revision %d received an event at "+
			"revision %d", w.After,
			e.Revision)
	case i == 0:
		return ""
	}
	before := w.Events[i-1]
	switch {
	case e.Revision < before.Revision:
		return fmt.Sprintf("an event at revision %d arrived after one at revision %d", e.Revision,
			before.Revision)
	case e.Revision == before.Revision && e.Response != before.Response:
		return fmt.Sprintf("the events of revision %d were split across responses", e.Revision)
	}
	return ""
}

// complete compares the events with the known versions of the watched keys.
func (h *History) complete(n int, w *Watch, t *table) *Violation {
	events := slices.Clone(w.Events)
	byKey := func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Revision, b.Revision))
	}
	slices.SortStableFunc(events, byKey)
	for i := 1; i < len(events); i++ {
		if byKey(events[i-1], events[i]) == 0 {
			return h.violation("watch",
				[]Operation{events[i-1].operation(n), events[i].operation(n)},
				"the event for %s at revision %d was delivered twice", h.name(events[i].Key),
				events[i].Revision)
		}
	}
	last := int64(0)
	if len(w.Events) > 0 {
		last = w.Events[len(w.Events)-1].Revision
	}
	next := 0
	for key := w.From; key < w.To; key++ {
		for _, v := range t.of(key) {
			open := w.Broken != nil || v.op != nil && v.op.Outcome == Unknown
			if v.Revision <= w.After || open && v.Revision > last {
				continue
			}
			for next < len(events) && byKey(events[next], Event{Version: v.Version}) < 0 {
				next++
			}
			if next == len(events) || byKey(events[next], Event{Version: v.Version}) != 0 {
				return h.violation("watch", t.proof(v),
					"watcher %d did not receive the event for %s at revision %d", n+1, h.name(key),
					v.Revision)
			}
		}
	}
	return nil
}
