package subtree

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Deleter is the part of a client that DeleteRange uses.
type Deleter interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
}

// pageKeys is the number of keys that a member deletes at once under any memory pressure.
const pageKeys = 1000

// DeleteRange deletes the keys in [from, end) and returns the resulting revision. If the member has
// too little memory to delete them at once, DeleteRange deletes them in pages.
func DeleteRange(ctx context.Context, kv Deleter, from, end []byte) (revision int64, err error) {
	resp, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: from, RangeEnd: end})
	if status.Code(err) != codes.ResourceExhausted {
		return resp.GetHeader().GetRevision(), err
	}
	for {
		page, err := kv.Range(ctx,
			&pb.RangeRequest{Key: from, RangeEnd: end, Limit: pageKeys, KeysOnly: true})
		if err != nil {
			return 0, err
		}
		to := end
		if page.More {
			to = slices.Concat(page.Kvs[len(page.Kvs)-1].Key, []byte{0})
		}
		resp, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: from, RangeEnd: to})
		if err != nil || !page.More {
			return resp.GetHeader().GetRevision(), err
		}
		from = to
	}
}
