package mvcc

import (
	"fmt"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// TestStreamEndsWithItsLastKey checks Stream against Range for many chunk sizes. Every chunk must
// have keys, unless the range is empty, and the last chunk must have the last key together with
// Revision, Count and More.
func TestStreamEndsWithItsLastKey(t *testing.T) {
	s := openState(t, openDB(t), Options{ValueCacheBytes: 200}) // most values are on disk
	const keys, valueBytes = 12, 10
	for i := range keys {
		write(t, s, func(w *Writer) {
			key, value := fmt.Appendf(nil, "k%02d", i), fmt.Appendf(nil, "%*d", valueBytes, i)
			if i%2 == 0 {
				w.Put(key, value, 0)
			} else {
				w.PutCompressed(key, value, s2.Encode(nil, value), 0)
			}
		})
	}
	all := func(change func(*pb.RangeRequest)) *pb.RangeRequest {
		req := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
		change(req)
		return req
	}
	requests := map[string]*pb.RangeRequest{
		"all":         all(func(*pb.RangeRequest) {}),
		"one key":     {Key: []byte("k03")},
		"no key":      {Key: []byte("x"), RangeEnd: []byte("y")},
		"limit":       all(func(r *pb.RangeRequest) { r.Limit = 8 }),
		"limit all":   all(func(r *pb.RangeRequest) { r.Limit = keys }),
		"keys only":   all(func(r *pb.RangeRequest) { r.KeysOnly = true }),
		"count only":  all(func(r *pb.RangeRequest) { r.CountOnly = true }),
		"count limit": all(func(r *pb.RangeRequest) { r.CountOnly, r.Limit = true, 3 }),
		"in order": all(func(r *pb.RangeRequest) {
			r.SortOrder, r.Limit = pb.RangeRequest_ASCEND, 8
		}),
		"revision": all(func(r *pb.RangeRequest) { r.Revision = 9 }),
		"filter":   all(func(r *pb.RangeRequest) { r.MaxModRevision = 9 }),
	}
	for name, req := range requests {
		for chunkBytes := 1; chunkBytes < (keys+1)*(valueBytes+3); chunkBytes += 3 {
			want, err := s.Range(t.Context(), proto.CloneOf(req))
			if err != nil {
				t.Fatal(err)
			}
			var got []*mvccpb.KeyValue
			var end *Result
			err = s.Stream(t.Context(), req, chunkBytes, func(chunk *Result, last bool) error {
				for _, kv := range chunk.KVs {
					got = append(got, proto.CloneOf(kv))
				}
				if len(chunk.KVs) == 0 && len(want.KVs) > 0 {
					return fmt.Errorf("empty chunk after %d keys; last: %v", len(got),
						last)
				}
				if last {
					end = chunk
				} else if chunk.Revision != 0 || chunk.Count != 0 || chunk.More {
					return fmt.Errorf("a chunk other than the last has %+v", chunk)
				}
				return nil
			})
			same := func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }
			if err != nil || end == nil || end.Revision != want.Revision ||
				end.Count != want.Count ||
				end.More != want.More || !slices.EqualFunc(got, want.KVs, same) {
				t.Fatalf("%s in chunks of %d bytes: %d keys and %+v, %v; want %+v", name,
					chunkBytes,
					len(got), end, err, want)
			}
		}
	}
}
