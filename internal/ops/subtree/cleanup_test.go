package subtree

import (
	"context"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fakeKV holds sorted keys, and rejects the deletes of more than maxKeys.
type fakeKV struct {
	keys     []string
	maxKeys  int
	revision int64
}

func (f *fakeKV) index(key []byte) int {
	i, _ := slices.BinarySearch(f.keys, string(key))
	return i
}

func (f *fakeKV) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	keys := f.keys[f.index(r.Key):f.index(r.RangeEnd)]
	resp := &pb.RangeResponse{More: len(keys) > int(r.Limit)}
	for _, key := range keys[:min(len(keys), int(r.Limit))] {
		resp.Kvs = append(resp.Kvs, &mvccpb.KeyValue{Key: []byte(key)})
	}
	return resp, nil
}

func (f *fakeKV) DeleteRange(
	_ context.Context, r *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	from, to := f.index(r.Key), f.index(r.RangeEnd)
	if to-from > f.maxKeys {
		return nil, status.Error(codes.ResourceExhausted, "too many keys to delete at once")
	}
	f.keys = slices.Delete(f.keys, from, to)
	f.revision++
	return &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{Revision: f.revision}}, nil
}

func TestDeleteRangeUsesPagesUnderMemoryPressure(t *testing.T) {
	for maxKeys, deletes := range map[int]int64{1e6: 1, 1000: 3} {
		kv := &fakeKV{keys: []string{"a"}, maxKeys: maxKeys}
		for i := range 2*pageKeys + 1 {
			kv.keys = append(kv.keys, fmt.Sprintf("k%04d", i))
		}
		kv.keys = append(kv.keys, "l")
		revision, err := DeleteRange(t.Context(), kv, []byte("k"), []byte("l"))
		if err != nil || revision != deletes || !slices.Equal(kv.keys, []string{"a", "l"}) {
			t.Errorf("with a limit of %d: %d keys are left at revision %d (%v)", maxKeys,
				len(kv.keys), revision, err)
		}
	}
}
