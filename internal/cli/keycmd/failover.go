package keycmd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

// isTimeout reports whether a request of the command with ctx has timed out.
func isTimeout(ctx context.Context, err error) bool {
	return status.Code(err) == codes.DeadlineExceeded && ctx.Err() == nil
}

// readsFixedRevision reports whether req is a read that has the same result on every member, as all
// but the first request of a list do. The first one fails after one --timeout, like any command.
func readsFixedRevision(req any) bool {
	switch req := req.(type) {
	case *pb.RangeRequest:
		return req.Revision > 0
	case *keyspb.PastRangeRequest:
		return req.At.GetRevision() > 0
	}
	return false
}

// resumePastRange calls stream, and continues after the last key if the member fails or hangs.
// visit sees the responses as those of one stream.
func resumePastRange(
	ctx context.Context, req *keyspb.PastRangeRequest, visit func(*keyspb.PastRangeResponse) error,
	stream func(*keyspb.PastRangeRequest, func(*keyspb.PastRangeResponse) error) error,
) error {
	var visitedKeys int64
	for {
		earlierKeys := visitedKeys
		rest := req.Range // nil once no keys remain
		var revision int64
		var visitErr error
		err := stream(req, func(resp *keyspb.PastRangeResponse) error {
			if chunk := resp.Range; chunk.GetHeader() != nil {
				// This is the last response, which has the count. A sorted read has no other.
				chunk.Count += earlierKeys
				rest = nil
			} else if len(chunk.GetKvs()) > 0 && rest != nil {
				visitedKeys += int64(len(chunk.Kvs))
				rest = subtree.Rest(rest, &pb.RangeResponse{Kvs: chunk.Kvs, More: true})
				revision = resp.Revision
			}
			visitErr = visit(resp)
			return visitErr
		})
		// Every attempt has to receive keys, so the attempts end.
		hasAdvanced := visitedKeys > earlierKeys
		if visitErr != nil || rest == nil || !hasAdvanced || !subtree.CanContinue(ctx, err) {
			return err
		}
		// Another member could resolve a time to another revision.
		req = &keyspb.PastRangeRequest{Range: rest, At: &keyspb.Moment{Revision: revision}}
	}
}
