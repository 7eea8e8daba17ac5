package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// recorder is an Observer that records all calls.
type recorder struct {
	events    []mvcc.Event
	revision  int64
	installed []int64
	disabled  bool
}

func (r *recorder) RecordingPrevious() bool { return false }

func (r *recorder) Recording() bool { return !r.disabled }

func (r *recorder) Applied(revision int64, events []mvcc.Event, recorded bool) {
	if recorded == r.disabled || (r.disabled && len(events) > 0) {
		panic(fmt.Sprintf("recorded is %v with %d events, but recording is disabled: %v", recorded,
			len(events), r.disabled))
	}
	r.revision, r.events = revision, append(r.events, events...)
}

func (r *recorder) Installed(revision int64) { r.installed = append(r.installed, revision) }

func showEvents(events []mvcc.Event) (out []string) {
	for _, e := range events {
		out = append(out,
			fmt.Sprintf("%+v %v %q=%q create %d mod %d version %d", e.Revision, e.Deleted, e.KV.Key,
				e.KV.Value,
				e.KV.CreateRevision, e.KV.ModRevision, e.KV.Version))
	}
	return out
}

// randomRequest returns a write or a compaction. It uses few keys, so that requests interact.
func randomRequest(rng *rand.Rand, revision int64) proto.Message {
	key := func() string { return string(rune('a' + rng.IntN(6))) }
	value := fmt.Sprint(rng.IntN(1000))
	switch rng.IntN(8) {
	case 0:
		return &pb.DeleteRangeRequest{Key: []byte(key()), RangeEnd: []byte{0}}
	case 1:
		return del(key())
	case 2:
		return &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: put("a", value)}},
			{
				Request: &pb.RequestOp_RequestDeleteRange{
					RequestDeleteRange: &pb.DeleteRangeRequest{
						Key: []byte("b"), RangeEnd: []byte("d"),
					},
				},
			},
			{Request: &pb.RequestOp_RequestPut{RequestPut: put("z", value)}},
		}}
	case 3:
		if rng.IntN(3) == 0 {
			return compact(revision - rng.Int64N(20))
		}
	}
	return put(key(), value)
}

// TestHistoryMatchesObservedEvents checks that History returns the same uncompacted events as the
// observer received, for any chunk size and after a restart.
func TestHistoryMatchesObservedEvents(t *testing.T) {
	for seed := range scale(16) {
		rng := rand.New(rand.NewPCG(seed, 7))
		opts := testOptions(vfs.NewMem())
		s := mustCreate(t, opts)
		obs := &recorder{}
		s.Observe(obs)
		for range 60 {
			var reqs []any
			for range 1 + rng.IntN(4) {
				reqs = append(reqs, randomRequest(rng, s.Revision()))
			}
			apply(t, s, reqs...) // some compactions are rejected
			if obs.revision != s.Revision() {
				t.Fatalf("seed %d: the observer is at %d, the state at %d", seed, obs.revision,
					s.Revision())
			}
			from := max(2, s.CompactRevision()+rng.Int64N(max(1, s.Revision()-s.CompactRevision())))
			checkHistory(t, s, obs.events, from, 1+rng.IntN(2000))
		}
		pruneAndCount(t, s)
		checkHistory(t, s, obs.events, max(2, s.CompactRevision()), 1)
		mustFlush(t, s)
		mustClose(t, s)
		s = mustOpen(t, opts)
		checkHistory(t, s, obs.events, max(2, s.CompactRevision()), 500)
		mustClose(t, s)
	}
}

// readHistory returns about limit events of all keys, and the revision at which to continue.
func readHistory(s *Store, from int64, limit int) ([]mvcc.Event, int64, error) {
	changes, next, err := s.Changes(mvcc.Selection{End: "\x00"}, from, s.Revision(), limit)
	if err != nil {
		return nil, 0, err
	}
	events, _, err := s.Events(changes, 1<<30)
	return events, next, err
}

// checkHistory reads the history from a revision in chunks and compares it with the observed
// events.
func checkHistory(t *testing.T, s *Store, obs []mvcc.Event, from int64, pieceBytes int) {
	t.Helper()
	var got []mvcc.Event
	for next := from; next <= s.Revision(); {
		chunk, after, err := readHistory(s, next, 1+pieceBytes/200)
		if err != nil || after <= next {
			t.Fatalf("history from %d: next %d, %v", next, after, err)
		}
		if n := len(chunk); n > 0 &&
			(chunk[0].Revision.Main < next || chunk[n-1].Revision.Main >= after) {
			t.Fatalf("history from %d with next %d has %v", next, after, showEvents(chunk))
		}
		got, next = append(got, chunk...), after
	}
	want := obs[len(obs):]
	if i := slices.IndexFunc(obs, func(e mvcc.Event) bool {
		return e.Revision.Main >= from
	}); i >= 0 {
		want = obs[i:]
	}
	if !slices.Equal(showEvents(got), showEvents(want)) {
		t.Fatalf("history from %d (compacted %d):\n%q\nwant\n%q", from, s.CompactRevision(),
			showEvents(got), showEvents(want))
	}
}

// TestHistoryBeginsAtTheCompactedRevision checks that the history includes the events at the
// compaction revision, including deletes, and nothing earlier.
func TestHistoryBeginsAtTheCompactedRevision(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("a", "1"), put("b", "1"), del("a"), put("b", "2")) // revisions 2 to 5
	mustApply(t, s, compact(4))
	pruneAndCount(t, s)
	if _, _, err := readHistory(s, 3, 1000); !errors.Is(err, ErrCompacted) {
		t.Errorf("from 3: %v", err)
	}
	got, next, err := readHistory(s, 4, 1000)
	if err != nil || next != 6 || len(got) != 2 || !got[0].Deleted ||
		string(got[0].KV.Key) != "a" || got[1].KV.Version != 2 {
		t.Errorf("from 4: %q, next %d, %v", showEvents(got), next, err)
	}
	if kv, err := s.Previous([]byte("b"), 4); err != nil || string(kv.GetValue()) != "1" {
		t.Errorf("before the last put: %v, %v", kv, err)
	}
	if kv, err := s.Previous([]byte("a"), 4); kv != nil || err != nil {
		t.Errorf("deleted key: %v, %v", kv, err)
	}
	if _, err := s.Previous([]byte("b"), 3); !errors.Is(err, ErrCompacted) {
		t.Errorf("compacted revision: %v", err)
	}
}

// TestObserverIsNotifiedOfInstall checks that the observer is notified of a snapshot
// installation and receives the events after it.
func TestObserverIsNotifiedOfInstall(t *testing.T) {
	from, to := mustCreate(t, testOptions(vfs.NewMem())), mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, from)
	defer mustClose(t, to)
	obs := &recorder{}
	to.Observe(obs)
	for i := range 5 {
		mustApply(t, from, put("a", fmt.Sprint(i)))
	}
	mustApply(t, to, put("a", "0"))
	transfer(t, from, to)
	if !slices.Equal(obs.installed, []int64{6}) {
		t.Fatalf("installed %v, want revision 6", obs.installed)
	}
	mustApply(t, to, put("a", "x"))
	if n := len(obs.events); n != 2 || obs.events[1].KV.ModRevision != 7 ||
		obs.events[1].KV.Version != 6 {
		t.Errorf("observed %q", showEvents(obs.events))
	}
	obs.disabled = true
	mustApply(t, to, put("a", "y"))
	if obs.revision != 8 || len(obs.events) != 2 {
		t.Errorf("at %d with %d events", obs.revision, len(obs.events))
	}
}
