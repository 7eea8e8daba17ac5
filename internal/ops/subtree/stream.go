package subtree

import (
	"cmp"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// ErrNoStream is returned by Source.Stream if the rest of the range has to be read with KV.Range.
var ErrNoStream = errors.New("the member does not implement RangeStream")

// Streamer reads a range in chunks, which its caller may retain. *client.Client implements it.
type Streamer interface {
	RangeStream(context.Context, *pb.RangeRequest, func(*pb.RangeStreamResponse) error) error
}

// Rest returns the request for the keys of req that follow its first page, or nil if there are
// none. req must be in ascending key order.
func Rest(req *pb.RangeRequest, first *pb.RangeResponse) *pb.RangeRequest {
	rest := proto.CloneOf(req)
	rest.Revision = cmp.Or(max(req.Revision, 0), first.Header.GetRevision())
	if !first.More || skip(rest, first.Kvs) {
		return nil
	}
	return rest
}

// skip removes the first pairs from the range of req, and reports whether they exhaust its limit.
func skip(req *pb.RangeRequest, kvs []*mvccpb.KeyValue) (exhausted bool) {
	if len(kvs) == 0 {
		return false
	}
	req.Key = []byte(string(kvs[len(kvs)-1].Key) + "\x00")
	if req.Limit <= 0 {
		return false
	}
	req.Limit -= int64(len(kvs))
	return req.Limit <= 0
}

// CanContinue reports whether another member may be able to continue a stream that has failed with
// err. A timeout while ctx has not ended means that the member has stopped sending.
func CanContinue(ctx context.Context, err error) bool {
	code := status.Code(err)
	return ctx.Err() == nil &&
		(code == codes.Unavailable || code == codes.DataLoss || code == codes.DeadlineExceeded)
}

// Stream passes the pairs of req to visit, and removes them from req. req must have a revision, so
// that another member can continue if one becomes unavailable or hangs. A stream reports its
// revision only at the end, so callers read a page first; see Rest.
func (s Source) Stream(
	ctx context.Context, req *pb.RangeRequest, visit func([]*mvccpb.KeyValue) error,
) error {
	if s.Streamer == nil {
		return ErrNoStream
	}
	for {
		var advanced, exhausted bool
		var visitErr error
		err := s.Streamer.RangeStream(ctx, proto.CloneOf(req),
			func(resp *pb.RangeStreamResponse) error {
				kvs := resp.GetRangeResponse().GetKvs()
				advanced = advanced || len(kvs) > 0
				exhausted = exhausted || skip(req, kvs)
				visitErr = visit(kvs)
				return visitErr
			})
		switch code := status.Code(err); {
		case visitErr != nil || exhausted: // a limit of 0 would select all further keys
			return visitErr
		case code == codes.Unimplemented:
			return ErrNoStream
		case advanced && CanContinue(ctx, err):
			// Every attempt has to receive keys, so the attempts end.
		default:
			return err
		}
	}
}
