package checker

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// naive is a reference store that generates valid histories.
type naive struct {
	h        *History
	rng      *rand.Rand
	revision int64
	past     []map[uint32]Version // by revision
}

const naiveKeys, naiveClients = 6, 5

// validHistory returns the history of a new reference store.
func validHistory(seed uint64, operations int) *History { return newNaive(seed, operations).h }

// newNaive runs random operations, each of which takes effect at one point between its call and its
// return. Some get no response, and some of those have no effect.
func newNaive(seed uint64, operations int) *naive {
	s := &naive{
		h: &History{
			Clients: make([][]Operation, naiveClients), Clusters: map[uint64]uint64{7: 1},
			Watches: []Watch{{From: 0, To: 3, After: 1}, {From: 3, To: naiveKeys, After: 1}},
		},
		rng: rand.New(rand.NewPCG(seed, 1)), revision: 1, past: []map[uint32]Version{{}, {}},
	}
	free := make([]time.Duration, naiveClients) // when each client received its last response
	for i := range operations {
		moment := time.Duration(i*10 + 1000)
		client := s.rng.IntN(naiveClients)
		call := max(free[client]+1, moment-time.Duration(s.rng.IntN(60)))
		if call > moment {
			continue
		}
		o := Operation{
			Client: int32(client), Number: int32(len(s.h.Clients[client])), Outcome: Done,
			Call: call, Return: moment + time.Duration(s.rng.IntN(60)),
			Kind: Kind(s.rng.IntN(4)), From: uint32(s.rng.IntN(naiveKeys)),
		}
		free[client] = o.Return
		o.To = o.From + 1
		if o.Kind != Delete && s.rng.IntN(2) == 0 {
			o.To = min(o.To+uint32(s.rng.IntN(3)), naiveKeys)
		}
		o.Stale = o.Kind == Read && s.rng.IntN(3) == 0
		if v, ok := s.past[s.revision][o.From]; ok && s.rng.IntN(2) == 0 {
			o.Expect = v.Revision
		}
		lost := s.rng.IntN(12) == 0
		if !lost || s.rng.IntN(2) == 0 {
			s.do(&o, moment)
		}
		if lost {
			o.Outcome, o.Return, o.Revision, o.Held, o.Seen = Unknown, 0, 0, false, nil
		}
		s.h.Clients[client] = append(s.h.Clients[client], o)
	}
	return s
}

func (s *naive) do(o *Operation, at time.Duration) {
	o.Revision = s.revision
	if o.Stale {
		o.Revision = 1 + s.rng.Int64N(s.revision)
	}
	o.Held = o.Kind == Change && s.past[s.revision][o.From].Revision == o.Expect
	if !o.Held && o.Kind != Put {
		for key := o.From; key < o.To; key++ {
			if v, ok := s.past[o.Revision][key]; ok {
				o.Seen = append(o.Seen, v)
			}
		}
	}
	if !o.wrote() {
		return
	}
	s.revision++
	o.Revision = s.revision
	now := map[uint32]Version{}
	for key, v := range s.past[s.revision-1] {
		now[key] = v
	}
	for key := o.From; key < o.To; key++ {
		v := Version{key, 0, s.revision}
		if delete(now, key); o.Kind != Delete {
			v.Value = Value(o.Client, o.Number, key-o.From)
			now[key] = v
		}
		w := &s.h.Watches[key/3]
		if s.revision%5 == 0 && key == o.From {
			w.Notices = append(w.Notices, Notice{Revision: s.revision - 1, Events: len(w.Events)})
		}
		w.Events = append(w.Events, Event{Version: v, At: at + 30, Response: int32(s.revision)})
	}
	s.past = append(s.past, now)
}

func TestValidHistoriesPass(t *testing.T) {
	for seed := range uint64(150) {
		if v := Check(validHistory(seed, 400)); !v.OK() || v.Undecided > 0 || v.Sampled == 0 {
			t.Fatalf("seed %d: %+v\n%v", seed, v, v.Violations)
		}
	}
}

// pick returns a random successful operation that satisfies fits.
func pick(h *History, rng *rand.Rand, fits func(*Operation) bool) *Operation {
	var all []*Operation
	for o := range h.all() {
		if o.Outcome == Done && fits(o) {
			all = append(all, o)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all[rng.IntN(len(all))]
}

// watchCovers reports whether the watcher of key has received all events up to revision, which
// rules out an unobserved delete.
func watchCovers(h *History, key uint32, revision int64) bool {
	events := h.Watches[key/3].Events
	return events[len(events)-1].Revision >= revision
}

// TestViolationsAreFound alters one response or event in a valid history.
func TestViolationsAreFound(t *testing.T) {
	type damage func(h *History, rng *rand.Rand) bool
	event := func(change func(w *Watch, n int) bool) damage {
		return func(h *History, rng *rand.Rand) bool {
			w := &h.Watches[rng.IntN(2)]
			return change(w, 1+rng.IntN(len(w.Events)-2))
		}
	}
	for name, c := range map[string]struct {
		check  string
		damage damage
	}{
		"two clusters": {"one cluster", func(h *History, _ *rand.Rand) bool {
			h.Clusters[8] = 2
			return true
		}},
		"one revision for two writes": {"revisions", func(h *History, rng *rand.Rand) bool {
			a, b := pick(h, rng, (*Operation).wrote), pick(h, rng, (*Operation).wrote)
			a.Revision = b.Revision
			return a != b
		}},
		"another value": {"revisions", func(h *History, rng *rand.Rand) bool {
			o := pick(h, rng, func(o *Operation) bool { return len(o.Seen) > 0 })
			o.Seen[0].Value ^= 1 << partBits
			return true
		}},
		"an unwritten value": {"origin", func(h *History, rng *rand.Rand) bool {
			pick(h, rng, func(o *Operation) bool { return len(o.Seen) > 0 }).Seen[0].Value = Foreign
			return true
		}},
		"a rejected write": {"origin", func(h *History, rng *rand.Rand) bool {
			o := pick(h, rng, func(o *Operation) bool { return o.Kind == Put })
			o.Outcome = Refused
			return true
		}},
		"a lost write": {"snapshots", func(h *History, rng *rand.Rand) bool {
			o := pick(h, rng, func(o *Operation) bool {
				return o.Outcome == Done && !o.wrote() && len(o.Seen) > 0
			})
			lost := o.Seen[0].Key
			o.Seen = o.Seen[1:]
			return watchCovers(h, lost, o.Revision)
		}},
		"a stale linearizable read": {"real time", func(h *History, rng *rand.Rand) bool {
			o := pick(h, rng, func(o *Operation) bool { return o.Stale })
			o.Stale = false
			return nil != pick(h, rng, func(before *Operation) bool {
				return before.Return < o.Call && before.Revision > o.Revision
			})
		}},
		"a wrong condition": {"snapshots", func(h *History, rng *rand.Rand) bool {
			o := pick(h, rng, func(o *Operation) bool { return o.Held && o.Expect > 0 })
			if o == nil {
				return false
			}
			o.Expect--
			return watchCovers(h, o.From, o.Revision)
		}},
		"a missing event": {"watch", event(func(w *Watch, n int) bool {
			w.Events = slices.Delete(w.Events, n, n+1)
			return true
		})},
		"a duplicate event": {"watch", event(func(w *Watch, n int) bool {
			w.Events = slices.Insert(w.Events, n, w.Events[n])
			return true
		})},
		"events out of order": {"watch", event(func(w *Watch, n int) bool {
			w.Events[n], w.Events[n+1] = w.Events[n+1], w.Events[n]
			return w.Events[n].Revision != w.Events[n+1].Revision
		})},
		"a notice before its events": {"watch", event(func(w *Watch, n int) bool {
			w.Notices = []Notice{{Revision: w.Events[n].Revision, Events: n}}
			return true
		})},
		"a revision in two parts": {"watch", event(func(w *Watch, n int) bool {
			w.Events[n].Response++
			return w.Events[n].Revision == w.Events[n-1].Revision
		})},
		"a short lease": {"leases", func(h *History, _ *rand.Rand) bool {
			h.Leases = []Lease{
				{TTL: 10, Renewed: 5, Gone: 15}, {ID: 3, TTL: 10, Renewed: 5, Gone: 14},
			}
			return true
		}},
		"a lease that never expires": {"leases", func(h *History, _ *rand.Rand) bool {
			h.Leases = []Lease{{TTL: 10, Renewed: 5, There: 16 + LateMax}}
			return true
		}},
		"two holders": {"locks", func(h *History, _ *rand.Rand) bool {
			h.Holds = []Hold{
				{"b", 1, 9, 0, 10}, {"a", 1, 3, 0, 10}, {"a", 2, 4, 9, 12},
			}
			return true
		}},
		"a token that does not increase": {"locks", func(h *History, _ *rand.Rand) bool {
			h.Holds = []Hold{{"a", 1, 4, 0, 10}, {"a", 2, 4, 10, 12}}
			return true
		}},
	} {
		t.Run(name, func(t *testing.T) {
			done := 0
			for seed := range uint64(60) {
				h := validHistory(seed, 300)
				if !c.damage(h, rand.New(rand.NewPCG(seed, 2))) {
					continue
				}
				done++
				v := Check(h)
				if !slices.ContainsFunc(v.Violations, func(v *Violation) bool {
					return v.Check == c.check && v.Reason != ""
				}) {
					t.Fatalf("seed %d: want a violation of %q, got %v", seed, c.check,
						v.Violations)
				}
			}
			if done < 3 {
				t.Fatalf("only %d histories were altered", done)
			}
		})
	}
}

// TestPorcupineFindsStaleReads checks that the sampled search finds stale reads without the other
// checks.
func TestPorcupineFindsStaleReads(t *testing.T) {
	found := 0
	for seed := range uint64(60) {
		h := validHistory(seed, 300)
		for o := range h.all() {
			o.Stale = false
		}
		if v := h.sampled(&Verdict{}); v != nil {
			found++
			if text := v.String(); !strings.Contains(text, "key ") || len(v.Evidence) < 2 {
				t.Errorf("evidence: %s", text)
			}
		}
	}
	if found < 50 {
		t.Errorf("%d of 60 histories with stale reads were rejected", found)
	}
}

// TestLeasesGetTimeForFaults checks that a fault or an election restarts a lease's allowed
// lifetime.
func TestLeasesGetTimeForFaults(t *testing.T) {
	late := 100 + LateMax
	for i, c := range []struct {
		lease     Lease
		disturbed []Span
		held      bool
	}{
		{lease: Lease{TTL: 10, There: late}},
		{lease: Lease{TTL: 10, Gone: late}, held: true}, // the watch event may have been late
		{lease: Lease{TTL: 10, There: late, Led: 90}, held: true},
		{lease: Lease{TTL: 10, There: late, Led: 89}},
		{lease: Lease{TTL: 10, There: late}, disturbed: []Span{{10, 90}}, held: true},
		{lease: Lease{TTL: 10, There: late}, disturbed: []Span{{10, 80}}},
		{lease: Lease{TTL: 10, There: late}, disturbed: []Span{{1, 2}, {50, 2 * late}}, held: true},
		{lease: Lease{TTL: 10, There: late}, disturbed: []Span{{late + 1, 2 * late}}},
	} {
		h := &History{Leases: []Lease{c.lease}, Disturbed: c.disturbed}
		if v := h.leases(); (v == nil) != c.held {
			t.Errorf("case %d: %v", i, v)
		}
	}
}

// TestWritesAppliedTwice checks that a duplicated write is found even if it had no response.
func TestWritesAppliedTwice(t *testing.T) {
	done := 0
	for seed := range uint64(60) {
		s := newNaive(seed, 300)
		var lost *Operation
		for o := range s.h.all() {
			if o.Outcome == Unknown && o.Kind == Put && slices.ContainsFunc(s.past,
				func(state map[uint32]Version) bool {
					return state[o.From].Value == Value(o.Client, o.Number, 0)
				}) {
				lost = o
			}
		}
		if lost == nil {
			continue
		}
		done++
		again := *lost
		again.Outcome = Done
		s.do(&again, time.Hour)
		v := Check(s.h)
		if !slices.ContainsFunc(v.Violations, func(v *Violation) bool {
			return v.Check == "revisions" && strings.Contains(v.Reason, "applied twice")
		}) {
			t.Fatalf("seed %d: %v", seed, v.Violations)
		}
	}
	if done < 10 {
		t.Errorf("only %d histories had such a write", done)
	}
}

// BenchmarkLargeRanges checks a few reads of many keys.
func BenchmarkLargeRanges(b *testing.B) {
	const keys = 10_000
	h := &History{Clients: [][]Operation{{{Kind: Put, Outcome: Done, To: keys, Revision: 2}}}}
	read := Operation{Kind: Read, Outcome: Done, To: keys, Call: 1, Return: 2, Revision: 2}
	for n := range uint32(keys) {
		read.Seen = append(read.Seen, Version{Key: n, Value: Value(0, 0, n), Revision: 2})
	}
	for n := range int32(20) {
		read.Number = n + 1
		h.Clients[0] = append(h.Clients[0], read)
	}
	for b.Loop() {
		t, _ := h.versions()
		if v := h.snapshots(t); v != nil {
			b.Fatal(v)
		}
	}
}

func TestValuesIdentifyTheirWrite(t *testing.T) {
	for _, c := range [][3]int32{{0, 0, 0}, {99_999, 1<<31 - 1, 255}, {3, 70_000, 9}} {
		client, number, n := writer(Value(c[0], c[1], uint32(c[2])))
		if client != c[0] || number != c[1] || n != uint32(c[2]) {
			t.Errorf("%v came back as %d, %d, %d", c, client, number, n)
		}
	}
}

// TestRecoveryFailure checks that a failed recovery is a violation whose evidence includes the last
// write before the fault.
func TestRecoveryFailure(t *testing.T) {
	h := validHistory(1, 100)
	h.RecoveryFailures = []RecoveryFailure{{
		Who: "m1", Text: "lost its power", Reason: "an empty log", Since: 1500, Until: 3000,
	}}
	v := Check(h)
	if v.OK() || len(v.Violations) != 1 || v.Violations[0].Check != "recovery" {
		t.Fatalf("%+v", v.Violations)
	}
	broken := v.Violations[0]
	if !strings.Contains(broken.Reason, "m1 lost its power") ||
		!strings.Contains(broken.Reason, "an empty log") || len(broken.Evidence) != 2 ||
		broken.Evidence[0].To > 1500 || broken.Evidence[1].Who != "m1" {
		t.Errorf("%s", broken)
	}
}
