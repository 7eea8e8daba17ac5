package watch

import (
	"fmt"
	"sort"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// fakeSource is a Source that keeps all events in a slice.
type fakeSource struct {
	events    []mvcc.Event
	revision  int64
	compacted int64
	reads     int    // number of Changes calls
	loaded    int    // number of events that Events has returned
	onRead    func() // if set, Events calls it
	fail      error
	// mostListed is the most changes that a call of Events has requested.
	mostListed int
}

func newFakeSource() *fakeSource { return &fakeSource{revision: 1} }

func (s *fakeSource) Revision() int64        { return s.revision }
func (s *fakeSource) CompactRevision() int64 { return s.compacted }

func (s *fakeSource) Changes(
	of mvcc.Selection, from, to int64, limit int,
) (changes []mvcc.Revision, next int64, err error) {
	s.reads++
	if from < s.compacted {
		return nil, 0, ErrCompacted
	}
	x := expectation{spec: Spec{
		Key: []byte(of.Key), End: []byte(of.End), NoPut: of.NoPut, NoDelete: of.NoDelete,
	}}
	to = min(to, from+int64(limit)/32) // a listing may end early
	for _, e := range s.since(from) {
		if e.Revision.Main <= to && x.wants(e) {
			changes = append(changes, e.Revision)
		}
	}
	return changes, to + 1, s.fail
}

func (s *fakeSource) Events(changes []mvcc.Revision, maxBytes int) ([]mvcc.Event, int, error) {
	if s.onRead != nil {
		s.onRead()
	}
	s.mostListed = max(s.mostListed, len(changes))
	var events []mvcc.Event
	for ; len(changes) > 0 && maxBytes > 0; changes = changes[1:] {
		if changes[0].Main < s.compacted {
			return nil, 0, ErrCompacted
		}
		e := s.since(changes[0].Main)[changes[0].Sub]
		events, maxBytes = append(events, e), maxBytes-e.SizeBytes()
	}
	s.loaded += len(events)
	return events, len(events), s.fail
}

func (s *fakeSource) since(from int64) []mvcc.Event {
	return s.events[sort.Search(len(s.events), func(i int) bool {
		return s.events[i].Revision.Main >= from
	}):]
}

func (s *fakeSource) Previous(key []byte, revision int64) (*mvccpb.KeyValue, error) {
	if s.fail != nil {
		return nil, s.fail
	}
	if revision < s.compacted {
		return nil, ErrCompacted
	}
	for i := len(s.events) - 1; i >= 0; i-- {
		if e := s.events[i]; e.Revision.Main <= revision && string(e.KV.Key) == string(key) {
			if e.Deleted {
				return nil, nil
			}
			return e.KV, nil
		}
	}
	return nil, nil
}

// write adds the next revision. "k=v" is a put, and "-k" is a delete.
func (s *fakeSource) write(changes ...string) []mvcc.Event {
	s.revision++
	from := len(s.events)
	for i, c := range changes {
		e := mvcc.Event{Revision: mvcc.Revision{Main: s.revision, Sub: uint32(i)}}
		if key, gone := strings.CutPrefix(c, "-"); gone {
			e.Deleted, e.KV = true, &mvccpb.KeyValue{Key: []byte(key), ModRevision: s.revision}
		} else {
			key, value, _ := strings.Cut(c, "=")
			e.KV = &mvccpb.KeyValue{
				Key: []byte(key), Value: []byte(value), ModRevision: s.revision,
				CreateRevision: s.revision, Version: 1,
			}
			if prev, _ := s.Previous(e.KV.Key, s.revision-1); prev != nil {
				e.KV.CreateRevision, e.KV.Version = prev.CreateRevision, prev.Version+1
			}
		}
		s.events = append(s.events, e)
	}
	return s.events[from:]
}

// world is a hub together with its source.
type world struct {
	source *fakeSource
	hub    *Hub
}

func newWorld(o Options) *world {
	s := newFakeSource()
	return &world{s, NewHub(s, o)}
}

func (w *world) write(changes ...string) {
	recording := w.hub.Recording()
	events := w.source.write(changes...)
	if !recording {
		events = nil
	}
	w.hub.Applied(w.source.revision, events, recording)
}

// show formats a response as text.
func show(r *Response) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d at %d:", r.WatchID, r.Revision)
	if r.Created {
		b.WriteString(" created")
	}
	if r.Canceled {
		b.WriteString(" canceled")
	}
	if r.CompactRevision != 0 {
		fmt.Fprintf(&b, " compacted %d", r.CompactRevision)
	}
	if r.Reason != nil {
		fmt.Fprintf(&b, " because %v", r.Reason)
	}
	for _, e := range r.events {
		if e.Deleted {
			fmt.Fprintf(&b, " -%s@%d", e.KV.Key, e.Revision.Main)
		} else {
			fmt.Fprintf(&b, " %s=%s@%d", e.KV.Key, e.KV.Value, e.Revision.Main)
		}
	}
	if r.Fragment {
		b.WriteString(" ...")
	}
	return b.String()
}

// drain returns all pending responses as text.
func drain(s *Stream) (out []string) {
	for r := s.Next(); r != nil; r = s.Next() {
		out = append(out, show(r))
	}
	return out
}
