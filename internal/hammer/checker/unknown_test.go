package checker

import (
	"strings"
	"testing"
	"time"
)

// written returns a history in which client 0 successfully puts the keys in order, and watcher 1
// receives the events. The n-th put starts at 10*n and has revision n+2.
func written(keys ...uint32) *History {
	h := &History{Clients: make([][]Operation, 2), Watches: []Watch{{To: 4, After: 1}}}
	for n, key := range keys {
		at := time.Duration(10 * n)
		h.add(Operation{
			Kind: Put, From: key, To: key + 1, Outcome: Done, Call: at, Return: at + 2,
			Revision: int64(n + 2),
		})
		h.event(at+1, Version{key, Value(0, int32(n), 0), int64(n + 2)})
	}
	return h
}

// add numbers an operation and appends it to its client.
func (h *History) add(o Operation) *History {
	o.Number = int32(len(h.Clients[o.Client]))
	h.Clients[o.Client] = append(h.Clients[o.Client], o)
	return h
}

// event delivers an event to watcher 1.
func (h *History) event(at time.Duration, v Version) *History {
	w := &h.Watches[0]
	w.Events = append(w.Events, Event{Version: v, At: at, Response: int32(v.Revision)})
	return h
}

// TestWritesWithUnknownOutcome checks that such a write is applied either not at all, or
// atomically, once, at a later revision than any observed before, and only if its condition is
// true. It also checks that every delete needs a request.
func TestWritesWithUnknownOutcome(t *testing.T) {
	change := Operation{Client: 1, Kind: Change, To: 2, Expect: 2, Call: 15}
	remove := Operation{Client: 1, Kind: Delete, To: 1, Call: 15}
	refused := remove
	refused.Outcome, refused.Return = Refused, 16
	read := func(key uint32, at time.Duration, revision int64, seen ...Version) Operation {
		return Operation{
			Client: 1, Kind: Read, From: key, To: key + 1, Outcome: Done, Call: at, Return: at + 1,
			Revision: revision, Seen: seen,
		}
	}
	apart := written(0, 3).add(Operation{Client: 1, Kind: Put, From: 1, To: 3, Call: 15})
	apart.Watches[0].To = 2
	apart.Watches = append(apart.Watches, Watch{
		From: 2, To: 4, After: 1, Events: apart.Watches[0].Events[1:],
	})
	apart.Watches[0].Events = apart.Watches[0].Events[:1:1]
	for name, c := range map[string]struct {
		h    *History
		want string // prefix of the violation; "" for none
	}{
		"fully applied": {written(0, 1).add(change).event(21, Version{0, Value(1, 0, 0), 4}).
			event(21, Version{1, Value(1, 0, 1), 4}), ""},
		"partly applied, seen by a watcher": {written(0, 1).add(change).
			event(21, Version{0, Value(1, 0, 0), 4}).event(22, Version{3, Value(1, 1, 0), 5}).
			add(Operation{Client: 1, Kind: Put, From: 3, To: 4, Call: 20}),
			"watch: watcher 1 did not receive the event for key 1 at revision 4"},
		"partly applied, seen by reads": {written(0, 1).add(change).
			add(read(0, 20, 4, Version{0, Value(1, 0, 0), 4})).
			add(read(1, 30, 4, Version{1, Value(0, 1, 0), 3})),
			"snapshots: at revision 4, key 1 has mod revision 3, although it was changed at " +
				"revision 4"},
		"second half after the watcher's last event": {
			apart.event(30, Version{1, Value(1, 0, 0), 4}), ""},
		"a condition that was not true": {written(0, 0).add(change).
			event(21, Version{0, Value(1, 0, 0), 4}).event(21, Version{1, Value(1, 0, 1), 4}),
			"snapshots: a transaction condition was evaluated incorrectly: at revision 3, key 0 " +
				"had mod revision 3"},
		"applied in the past": {written(0, 1).add(read(3, 12, 9)).add(change).
			add(read(0, 20, 9, Version{0, Value(1, 1, 0), 4})),
			"real time: the revision decreased from 9 to 4"},
		"applied at an observed revision": {
			written(0, 1).add(read(3, 12, 4)).add(change).event(21, Version{0, Value(1, 1, 0), 4}).
				event(21, Version{1, Value(1, 1, 1), 4}),
			"real time: a write received revision 4, which had already been observed before the " +
				"write was sent"},
		"a delete": {written(0, 1).add(remove).event(21, Version{0, 0, 4}), ""},
		"an unrequested delete": {written(0, 1).event(21, Version{0, 0, 4}),
			"origin: key 0 was deleted at revision 4 without a matching delete request"},
		"a rejected delete": {written(0, 1).add(refused).event(21, Version{0, 0, 4}),
			"origin: key 0 was deleted at revision 4 without a matching delete request"},
		"a delete before it was called": {written(0, 1).add(remove).event(14, Version{0, 0, 4}),
			"origin: key 0 was deleted at revision 4 without a matching delete request"},
		"a delete applied twice": {
			written(0, 1, 1, 0).add(remove).event(35, Version{0, 0, 6}).event(36, Version{0, 0, 7}),
			"origin: key 0 was deleted at revision 7 without a matching delete request"},
	} {
		v := Check(c.h)
		if c.want == "" && !v.OK() || c.want != "" && (v.OK() ||
			!strings.HasPrefix(v.Violations[0].String(), c.want+"\n") ||
			len(v.Violations[0].Evidence) < 2) {
			t.Errorf("%s: want %q, got %v", name, c.want, v.Violations)
		}
	}
}
