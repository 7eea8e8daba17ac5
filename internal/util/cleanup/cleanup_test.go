package cleanup

import (
	"context"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// fakeKV holds sorted keys, and rejects the deletes that its governor rejects.
type fakeKV struct {
	keys     []string
	memory   *budget.Governor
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
	if err := f.memory.AdmitDelete(int64(to - from)); err != nil {
		return nil, status.Error(codes.ResourceExhausted, err.Error())
	}
	f.keys = slices.Delete(f.keys, from, to)
	f.revision++
	return &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{Revision: f.revision}}, nil
}

func TestDeleteRangeUsesPagesUnderMemoryPressure(t *testing.T) {
	for used, deletes := range map[int64]int64{0: 1, budget.MinBytes: 3} {
		kv := &fakeKV{
			keys: []string{"a"}, memory: budget.NewGovernor(budget.LimitsFor(budget.MinBytes, 0)),
		}
		kv.memory.Update(used)
		for i := range 2*pageKeys + 1 {
			kv.keys = append(kv.keys, fmt.Sprintf("k%04d", i))
		}
		kv.keys = append(kv.keys, "l")
		revision, err := DeleteRange(t.Context(), kv, []byte("k"), []byte("l"))
		if err != nil || revision != deletes || !slices.Equal(kv.keys, []string{"a", "l"}) {
			t.Errorf("with %d bytes in use: %d keys are left at revision %d (%v)", used,
				len(kv.keys), revision, err)
		}
	}
}
