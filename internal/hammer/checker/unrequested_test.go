package checker

import (
	"strings"
	"testing"
)

// TestResponsesMatchRequests checks for keys outside the requested range, duplicate keys, and
// events before a watch's start revision.
func TestResponsesMatchRequests(t *testing.T) {
	const wrongKey = "snapshots: the response contains key "
	first, second := Version{0, Value(0, 0, 0), 2}, Version{1, Value(0, 1, 0), 3}
	read := func(to uint32, seen ...Version) *History {
		return written(0, 1).add(Operation{
			Client: 1, Kind: Read, To: to, Outcome: Done, Call: 20, Return: 21, Revision: 3,
			Seen: seen,
		})
	}
	watch := func(w Watch, e Event) *History {
		h := written(0, 1)
		w.Events = append(w.Events, e)
		h.Watches = append(h.Watches, w)
		return h
	}
	for name, c := range map[string]struct {
		h    *History
		want string // prefix of the violation; "" for none
	}{
		"both keys":       {read(2, first, second), ""},
		"an extra key":    {read(1, first, second), wrongKey + "1"},
		"a duplicate key": {read(2, first, second, second), wrongKey + "1"},
		"out of order":    {read(2, second, first), wrongKey + "0"},
		"a valid event": {
			watch(Watch{From: 1, To: 2, After: 1}, Event{Version: second, At: 30}), "",
		},
		"an event for another key": {
			watch(Watch{From: 2, To: 3, After: 1}, Event{Version: second, At: 30}),
			"watch: a watcher received an event for key 1, which is outside its key range",
		},
		"an event before the start": {
			watch(Watch{From: 1, To: 2, After: 3}, Event{Version: second, At: 30}),
			"watch: a watcher that started after revision 3 received an event at revision 3",
		},
	} {
		v := Check(c.h)
		if c.want == "" && !v.OK() || c.want != "" && (v.OK() ||
			!strings.HasPrefix(v.Violations[0].String(), c.want)) {
			t.Errorf("%s: want %q, got %v", name, c.want, v.Violations)
		}
	}
}

// TestStoresWithoutRevisions checks that responses without a revision are a violation.
func TestStoresWithoutRevisions(t *testing.T) {
	h := written(0, 1)
	for n := range h.Clients[0] {
		h.Clients[0][n].Revision = 0
	}
	if v := Check(h); v.OK() {
		t.Error("two writes with revision 0 were accepted")
	}
}
