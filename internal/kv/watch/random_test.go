package watch

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// expectation is a naive model of one watcher: it must receive all matching events, in order, from
// its start revision.
type expectation struct {
	spec      Spec
	start     int64
	delivered int64 // last revision delivered completely
	last      int64 // revision that a fragment has delivered partially
	events    int   // events of that revision delivered so far
	announced bool
	canceled  bool // canceled by the test; the response may be pending
}

func (x *expectation) wants(e mvcc.Event) bool {
	key, start, end := string(e.KV.Key), string(x.spec.Key), string(x.spec.End)
	if e.Deleted && x.spec.NoDelete || !e.Deleted && x.spec.NoPut {
		return false
	}
	switch end {
	case "":
		return key == start
	case "\x00":
		return key >= start
	}
	return key >= start && key < end
}

// run is one random workload against a hub.
type run struct {
	*world
	t            *testing.T
	rng          *rand.Rand
	streams      []*Stream
	watch        map[*Stream]map[int64]*expectation
	pending      map[*Stream][]*expectation // created but not yet confirmed
	sentRevision map[*Stream]int64          // highest revision reported to the client
	delivered    int
}

func (r *run) key() string { return string(rune('a' + r.rng.IntN(5))) }

func (r *run) spec() Spec {
	s := Spec{
		Key: []byte(r.key()), NoPut: r.rng.IntN(8) == 0, NoDelete: r.rng.IntN(8) == 0,
		PrevKV: r.rng.IntN(2) == 0, Fragment: r.rng.IntN(4) == 0, Notify: true,
	}
	switch r.rng.IntN(3) {
	case 0:
		s.End = []byte{0}
	case 1:
		s.End = append([]byte(nil), s.Key...)
		s.End[0] += byte(1 + r.rng.IntN(3))
	}
	switch r.rng.IntN(4) {
	case 0:
		s.Start = 1 + r.rng.Int64N(r.source.revision+1)
	case 1:
		s.Start = r.source.revision + r.rng.Int64N(5)
	}
	return s
}

func (r *run) step() {
	switch n := r.rng.IntN(20); {
	case n < 8:
		var changes []string
		seen := make(map[string]bool)
		for range 1 + r.rng.IntN(3) {
			key := r.key()
			if seen[key] {
				continue
			}
			seen[key] = true
			if prev, _ := r.source.Previous([]byte(key), r.source.revision); prev != nil &&
				r.rng.IntN(3) == 0 {
				changes = append(changes, "-"+key)
			} else {
				changes = append(changes, fmt.Sprintf("%s=%d", key, r.source.revision))
			}
		}
		r.write(changes...)
	case n < 11:
		s := r.streams[r.rng.IntN(len(r.streams))]
		x := &expectation{spec: r.spec()}
		if x.start = x.spec.Start; x.start == 0 {
			x.start = r.source.revision + 1
		}
		x.delivered = x.start - 1
		s.Create(x.spec)
		r.pending[s] = append(r.pending[s], x)
	case n < 12:
		s := r.streams[r.rng.IntN(len(r.streams))]
		for id := range int64(30) {
			if x := r.watch[s][id]; x != nil && !x.canceled && r.rng.IntN(4) == 0 {
				x.canceled = true
				s.Cancel(id)
				break
			}
		}
	case n < 13:
		r.streams[r.rng.IntN(len(r.streams))].Progress()
	case n < 14 && r.rng.IntN(4) == 0:
		r.source.compacted = max(r.source.compacted, r.source.revision-r.rng.Int64N(12))
	case n < 15 && r.rng.IntN(4) == 0:
		for range r.rng.IntN(4) {
			r.source.write(fmt.Sprintf("%s=%d", r.key(), r.source.revision))
		}
		r.hub.Installed(r.source.revision)
	case n < 16 && r.rng.IntN(4) == 0:
		r.streams[r.rng.IntN(len(r.streams))].dropQueue() // as if it had overflowed
	default:
		s := r.streams[r.rng.IntN(len(r.streams))]
		for range 1 + r.rng.IntN(3) {
			resp := s.Next()
			if resp == nil {
				break
			}
			r.check(s, resp)
		}
	}
}

// check validates a response against the model.
func (r *run) check(s *Stream, resp *Response) {
	r.t.Helper()
	if resp.WatchID == InvalidID && !resp.Canceled && resp.Revision < r.sentRevision[s] {
		r.t.Fatalf("progress at %d, after revision %d was already reported", resp.Revision,
			r.sentRevision[s])
	}
	r.sentRevision[s] = max(r.sentRevision[s], resp.Revision)
	switch {
	case resp.Created:
		x := r.pending[s][0]
		r.pending[s] = r.pending[s][1:]
		if resp.Canceled {
			r.t.Fatalf("%+v was rejected: %v", x.spec, resp.Reason)
		}
		x.announced = true
		r.watch[s][resp.WatchID] = x
		return
	case resp.WatchID == InvalidID:
		for id, x := range r.watch[s] {
			if x.delivered < resp.Revision && r.owed(x, resp.Revision) && !x.canceled {
				r.t.Fatalf("progress at %d, but watcher %d has received events only up to %d",
					resp.Revision,
					id, x.delivered)
			}
		}
		return
	}
	x := r.watch[s][resp.WatchID]
	if x == nil {
		r.t.Fatalf("a response to an unknown watcher: %s", show(resp))
	}
	if resp.Canceled {
		if resp.CompactRevision != 0 && x.delivered+1 >= resp.CompactRevision {
			r.t.Fatalf("canceled as compacted at %d, but the watcher has received events up to %d",
				resp.CompactRevision, x.delivered)
		}
		if resp.CompactRevision == 0 && !x.canceled {
			r.t.Fatalf("canceled without a reason: %s", show(resp))
		}
		delete(r.watch[s], resp.WatchID)
		return
	}
	r.deliver(x, resp)
}

// owed reports whether x has undelivered events at or before revision upTo.
func (r *run) owed(x *expectation, upTo int64) bool {
	for _, e := range r.source.since(x.delivered + 1) {
		if e.Revision.Main <= upTo && x.wants(e) {
			return true
		}
	}
	return false
}

// deliver checks that the response has the next expected events and does not split a revision,
// except into fragments.
func (r *run) deliver(x *expectation, resp *Response) {
	r.t.Helper()
	if resp.EventCount() == 0 && r.owed(x, resp.Revision) {
		r.t.Fatalf("watcher %+v, delivered up to %d, got the premature notification %s", x.spec,
			x.delivered, show(resp))
	}
	due := r.source.since(x.delivered + 1)
	skip := x.events // events of the first revision that earlier fragments delivered
	last := x.last
	for _, got := range resp.Events() {
		for len(due) > 0 && !x.wants(due[0]) {
			due = due[1:]
		}
		for ; skip > 0; skip-- {
			due = due[1:]
			for len(due) > 0 && !x.wants(due[0]) {
				due = due[1:]
			}
		}
		if len(due) == 0 || due[0].Revision != got.Revision ||
			string(due[0].KV.Key) != string(got.KV.Key) {
			r.t.Fatalf("watcher %+v, delivered up to %d, got the unexpected event %v in %s", x.spec,
				x.delivered, got, show(resp))
		}
		if last != got.Revision.Main {
			last, x.events = got.Revision.Main, 0
		}
		x.events++
		due = due[1:]
		r.delivered++
	}
	if resp.Fragment {
		x.delivered, x.last = last-1, last
		return
	}
	for len(due) > 0 && !x.wants(due[0]) {
		due = due[1:]
	}
	if len(due) > 0 && due[0].Revision.Main == last {
		r.t.Fatalf("revision %d is incomplete: %s", last, show(resp))
	}
	if resp.Revision < last {
		r.t.Fatalf("response at revision %d has events of revision %d", resp.Revision, last)
	}
	x.delivered, x.last, x.events = resp.Revision, 0, 0
}

// TestRandom checks a hub against a naive model, with slow clients, compactions and snapshot
// installations.
func TestRandom(t *testing.T) {
	scripts := 400
	if testing.Short() {
		scripts = 100
	}
	delivered := 0
	for seed := range uint64(scripts) {
		w := newWorld(Options{RingBytes: 2000, ResponseBytes: 700, FragmentBytes: 60})
		r := &run{
			world: w, t: t, rng: rand.New(rand.NewPCG(seed, 1)),
			watch:   make(map[*Stream]map[int64]*expectation),
			pending: make(map[*Stream][]*expectation), sentRevision: make(map[*Stream]int64),
		}
		for range 1 + r.rng.IntN(3) {
			s := w.hub.NewStream()
			r.streams = append(r.streams, s)
			r.watch[s] = make(map[int64]*expectation)
		}
		for range 400 {
			r.step()
		}
		for _, s := range r.streams {
			for resp := s.Next(); resp != nil; resp = s.Next() {
				r.check(s, resp)
			}
			for id, x := range r.watch[s] {
				if r.owed(x, r.source.revision) {
					t.Fatalf("seed %d: watcher %d %+v has received events up to %d of %d, and "+
						"some are missing", seed, id, x.spec, x.delivered, r.source.revision)
				}
			}
			s.Close()
		}
		delivered += r.delivered
	}
	if delivered < 50*scripts {
		t.Errorf("only %d events were delivered in %d scripts", delivered, scripts)
	}
}

// BenchmarkApplied measures the cost that watchers of other keys add to a change.
func BenchmarkApplied(b *testing.B) {
	for _, watchers := range []int{0, 1, 10000} {
		for _, kind := range []string{"keys", "ranges"} {
			b.Run(fmt.Sprintf("%d/%s", watchers, kind), func(b *testing.B) {
				w := newWorld(Options{})
				s := w.hub.NewStream()
				defer s.Close()
				for i := range watchers {
					spec := Spec{Key: fmt.Appendf(nil, "other/%06d", i)}
					if kind == "ranges" {
						spec.End = fmt.Appendf(nil, "other/%06d", i+1)
					}
					s.Create(spec)
				}
				drain(s)
				events := w.source.write("k/000123=value")
				b.ReportAllocs()
				for b.Loop() {
					w.source.revision++
					events[0].Revision.Main = w.source.revision
					w.hub.Applied(w.source.revision, events, true)
				}
			})
		}
	}
}
