package watch_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/replica/group"
)

// member is a real store with a hub.
type member struct {
	*store.Store
	hub *watch.Hub
}

func newMember(t testing.TB, opts watch.Options) *member {
	t.Helper()
	o := store.Options{
		FS: vfs.NewMem(), Dir: "state", Deterministic: true, MemTableBytes: 256 << 10,
		BlockCacheBytes: 1 << 20,
	}
	err := store.Create(o,
		group.Position{Index: 1, Term: 1, Config: group.Configuration{Voters: []group.MemberID{1}}},
		[]store.Member{{ID: 1}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	m := &member{s, watch.NewHub(s, opts)}
	s.Observe(m.hub)
	return m
}

// apply applies the requests as one entry. Rejected requests, such as a compaction of an already
// compacted revision, change nothing.
func (m *member) apply(t testing.TB, reqs ...*pb.InternalRaftRequest) {
	t.Helper()
	pos := m.Position()
	pos.Index++
	e := group.Entry{Index: pos.Index, Term: pos.Term}
	for _, r := range reqs {
		b, err := command.Encode(r)
		if err != nil {
			t.Fatal(err)
		}
		e.Commands = append(e.Commands, b)
	}
	if err := m.Apply([]group.Entry{e}, pos); err != nil {
		t.Fatal(err)
	}
}

func putRequest(key, value string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}
}

// eventLog records all events, using a stream that never falls behind.
type eventLog struct {
	stream *watch.Stream
	events []mvcc.Event
}

func (d *eventLog) read() {
	for r := d.stream.Next(); r != nil; r = d.stream.Next() {
		d.events = append(d.events, r.Events()...)
	}
}

// reader is a watcher on its own stream, which the test reads intermittently.
type reader struct {
	stream  *watch.Stream
	key     string
	all     bool
	next    int64
	got     []string
	started int64
}

func (r *reader) wants(e mvcc.Event) bool {
	return e.Revision.Main >= r.started && (r.all || string(e.KV.Key) == r.key)
}

func text(e mvcc.Event) string {
	return fmt.Sprintf("%s %q %v v%d @%+v", e.KV.Key, e.KV.Value, e.Deleted, e.KV.Version,
		e.Revision)
}

// TestSlowReadersOfARealStore runs clients of different speeds against a real store that is
// written and compacted, with a very small ring. Each must receive all events in order, or a
// compaction error that is justified.
func TestSlowReadersOfARealStore(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 4
	}
	delivered, compacted := 0, 0
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 3))
		m := newMember(t, watch.Options{RingBytes: 2000, ResponseBytes: 600})
		d := &eventLog{stream: m.hub.NewStream()}
		d.stream.Create(watch.Spec{End: []byte{0}})
		d.read()
		var readers []*reader
		for range 300 {
			switch n := rng.IntN(12); {
			case n < 6:
				var reqs []*pb.InternalRaftRequest
				for range 1 + rng.IntN(4) {
					key := string(rune('a' + rng.IntN(5)))
					if rng.IntN(4) == 0 {
						reqs = append(reqs, &pb.InternalRaftRequest{
							DeleteRange: &pb.DeleteRangeRequest{
								Key: []byte(key), RangeEnd: []byte{0},
							},
						})
					} else {
						reqs = append(reqs, putRequest(key, fmt.Sprint(rng.IntN(1000))))
					}
				}
				m.apply(t, reqs...)
				d.read()
			case n == 6 && rng.IntN(4) == 0:
				m.apply(t, &pb.InternalRaftRequest{
					Compaction: &pb.CompactionRequest{Revision: max(1,
						m.Revision()-rng.Int64N(30))},
				})
			case n == 7:
				r := &reader{
					stream: m.hub.NewStream(), key: string(rune('a' + rng.IntN(5))),
					all: rng.IntN(2) == 0,
				}
				r.started = max(1, m.Revision()-10+rng.Int64N(15))
				spec := watch.Spec{Key: []byte(r.key), Start: r.started}
				if r.all {
					spec.Key, spec.End = nil, []byte{0}
				}
				r.stream.Create(spec)
				readers = append(readers, r)
			case n > 7 && len(readers) > 0:
				i := rng.IntN(len(readers))
				resp := readers[i].stream.Next()
				if resp == nil {
					continue
				}
				for _, e := range resp.Events() {
					readers[i].got = append(readers[i].got, text(e))
					readers[i].next = e.Revision.Main + 1
				}
				if resp.Canceled {
					// The next revision that the watcher needs must really be compacted.
					if resp.CompactRevision == 0 ||
						max(readers[i].next, readers[i].started) >= resp.CompactRevision ||
						resp.CompactRevision > m.CompactRevision() {
						t.Fatalf("seed %d: %+v was canceled: %+v", seed, readers[i], resp)
					}
					compacted++
					delivered += checkDelivered(t, readers[i], d, false)
					readers[i].stream.Close()
					readers = slices.Delete(readers, i, i+1)
				}
			}
		}
		for _, r := range readers {
			canceled := false
			for resp := r.stream.Next(); resp != nil; resp = r.stream.Next() {
				canceled = canceled || resp.Canceled
				for _, e := range resp.Events() {
					r.got = append(r.got, text(e))
				}
			}
			delivered += checkDelivered(t, r, d, !canceled)
			r.stream.Close()
		}
		d.stream.Close()
	}
	if delivered < 100*int(seeds) || compacted < int(seeds) {
		t.Errorf("only %d events were delivered and %d readers canceled", delivered, compacted)
	}
}

// checkDelivered checks that a reader received a prefix of its events in the log or, if all is set,
// every one of them.
func checkDelivered(t *testing.T, r *reader, d *eventLog, all bool) int {
	t.Helper()
	var want []string
	for _, e := range d.events {
		if r.wants(e) {
			want = append(want, text(e))
		}
	}
	if !all && len(r.got) < len(want) {
		want = want[:len(r.got)]
	}
	if !slices.Equal(r.got, want) {
		t.Fatalf("%+v\ngot  %q\nwant %q", r.key, r.got, want)
	}
	return len(want)
}

// BenchmarkPutBesideWatchers measures an entry of 16 puts on a real store with 0, 1 and 10,000
// watchers of other keys.
func BenchmarkPutBesideWatchers(b *testing.B) {
	for _, c := range []struct {
		name     string
		watchers int
		ranges   bool
	}{
		{"none", 0, false}, {"one", 1, false}, {"10000 keys", 10000, false},
		{"10000 ranges", 10000, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			m := newMember(b, watch.Options{})
			s := m.hub.NewStream()
			defer s.Close()
			for i := range c.watchers {
				spec := watch.Spec{Key: fmt.Appendf(nil, "other/%06d", i)}
				if c.ranges {
					spec.End = fmt.Appendf(nil, "other/%06d", i+1)
				}
				s.Create(spec)
			}
			for s.Next() != nil {
			}
			if c.watchers == 0 {
				s.Close()
			}
			value := string(make([]byte, 256))
			reqs := make([]*pb.InternalRaftRequest, 16)
			n := 0
			b.ReportAllocs()
			for b.Loop() {
				for i := range reqs {
					n++
					reqs[i] = putRequest(fmt.Sprintf("put/%08d", n*7919%100000), value)
				}
				m.apply(b, reqs...)
			}
		})
	}
}

// countingSource counts the previous values that are read from the store.
type countingSource struct {
	*store.Store
	reads int
}

func (s *countingSource) Previous(key []byte, revision int64) (*mvccpb.KeyValue, error) {
	s.reads++
	return s.Store.Previous(key, revision)
}

// TestCachedPreviousValuesAreNotRead also checks that the responses do not depend on whether the
// previous value was cached, and that a compacted one is omitted.
func TestCachedPreviousValuesAreNotRead(t *testing.T) {
	for size, wantReads := range map[int]int{400: 1, 12000: 3} {
		m := newMember(t, watch.Options{})
		source := &countingSource{Store: m.Store}
		hub := watch.NewHub(source, watch.Options{})
		m.Observe(hub)
		s := hub.NewStream()
		s.Create(watch.Spec{Key: []byte("a"), PrevKV: true})
		value := func(c string) string { return strings.Repeat(c, size) }
		m.apply(t, putRequest("a", value("1")), putRequest("a", value("2")))
		var got []string
		read := func() {
			for r := s.Next(); r != nil; r = s.Next() {
				var resp pb.WatchResponse
				if err := proto.Unmarshal(r.AppendEvents(nil), &resp); err != nil {
					t.Fatal(err)
				}
				for _, e := range resp.Events {
					got = append(got, string(e.PrevKv.GetValue()))
				}
			}
		}
		read()
		m.apply(t, putRequest("a", value("3")),
			&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 4}},
			&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("a")}})
		read()
		if !slices.Equal(got, []string{"", value("1"), "", value("3")}) ||
			source.reads != wantReads {
			t.Errorf("%d bytes: %d reads, want %d; previous values %.1q", size, source.reads,
				wantReads, got)
		}
		if s.Close(); hub.RecordingPrevious() {
			t.Error("previous values are recorded without a watcher")
		}
	}
}
