package mvcc

import (
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// TestLastKeys compares descending ranges that have a limit with those that have none.
func TestLastKeys(t *testing.T) {
	const keys = 4000
	for name, opts := range map[string]Options{"memory": {}, "disk": {IndexBytes: 64 << 10}} {
		s := openState(t, openDB(t), opts)
		putKeys(t, s, 0, keys)
		revisions := []int64{s.Revision() / 2, s.Revision(), 0}
		write(t, s, func(w *Writer) {
			w.Put([]byte(read.HighKey+"\xff"), nil, 0)
			for _, gap := range [][2]int{{keys - 5, keys - 2}, {2000, 2900}} {
				_, _, err := w.DeleteRange(numberedKey(gap[0]), numberedKey(gap[1]), false)
				must(t, err)
			}
		})
		r := rand.New(rand.NewPCG(1, 2))
		for range 60 {
			req := &pb.RangeRequest{
				Key: numberedKey(r.IntN(keys / 4)), RangeEnd: numberedKey(r.IntN(keys * 5 / 4)),
				Revision: revisions[r.IntN(3)], SortOrder: pb.RangeRequest_DESCEND, KeysOnly: true,
			}
			if r.IntN(4) == 0 {
				req.RangeEnd = []byte{0}
			}
			all, err := s.Range(t.Context(), req)
			must(t, err)
			req.Limit = 1 + r.Int64N(8)
			got, err := s.Range(t.Context(), req)
			must(t, err)
			want := all.KVs[:min(len(all.KVs), int(req.Limit))]
			same := func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }
			if got.Count != all.Count || got.More != (all.Count > req.Limit) ||
				!slices.EqualFunc(got.KVs, want, same) {
				t.Errorf("%s: %v returned %+v, want %v of %d", name, req, got, want, all.Count)
			}
		}

		last := &pb.RangeRequest{
			Key: []byte("key/"), RangeEnd: []byte("key0"), Limit: 1,
			SortOrder: pb.RangeRequest_DESCEND,
		}
		if size := s.RangeBytes(last, 1<<30); size > 6*read.ResponseBytes(16) {
			t.Errorf("%s: the last key takes %d bytes", name, size)
		}
		// Listing all keys would take 24 bytes for each.
		if size := allocatedBy(t, s, last); size > keys*16 {
			t.Errorf("%s: the last key allocates %d bytes", name, size)
		}
	}
}

// TestLastKeysOfFewLargeValues has too few keys for tailOf.
func TestLastKeysOfFewLargeValues(t *testing.T) {
	const keys, valueBytes = 20, 10 << 10
	s := openState(t, openDB(t), Options{})
	for range 2 {
		write(t, s, func(w *Writer) {
			for i := range keys {
				w.Put(numberedKey(i), make([]byte, valueBytes), 0)
			}
		})
	}
	maxBytes := 3 * read.ResponseBytes(valueBytes)
	for _, revision := range []int64{0, s.Revision() - 1} {
		req := &pb.RangeRequest{
			Key: []byte("key/"), RangeEnd: []byte("key0"), Revision: revision, Limit: 1,
			SortOrder: pb.RangeRequest_DESCEND,
		}
		ctx := budget.NewContext(t.Context(), budget.New(maxBytes).NewReservation(1))
		r, err := s.Range(ctx, req)
		must(t, err)
		if size := s.RangeBytes(req, maxBytes); size > maxBytes || r.Count != keys || !r.More ||
			string(r.KVs[0].Key) != string(numberedKey(keys-1)) {
			t.Errorf("revision %d: estimated %d bytes for %+v", revision, size, r)
		}
	}
}

// allocatedBy returns the fewest bytes that one of several calls of Range allocates. The others may
// fill a cache or a pool, or coincide with the work of Pebble.
func allocatedBy(t *testing.T, s *State, req *pb.RangeRequest) uint64 {
	least := uint64(math.MaxUint64)
	for range 10 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := s.Range(t.Context(), req)
		runtime.ReadMemStats(&after)
		must(t, err)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}
