package etcd

import (
	"context"
	"time"
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/util/arena"
)

// Observer is notified of inline calls: calls that the transport starts without a goroutine. They
// bypass the interceptors in Options.Unary.
type Observer interface {
	// CallBegun reports whether CallEnded should be called for this call.
	CallBegun(method string, md metadata.MD) bool
	CallEnded(method string, began time.Time, err error)
}

// inline returns the methods that the transport starts without a goroutine. It returns nil if
// tracing or debug logging must see every request.
func (o Options) inline(m *Member) map[string]grpcserver.Inline {
	if o.Stats != nil || o.Observer == nil || o.Log != nil && o.Log.all {
		return nil
	}
	return map[string]grpcserver.Inline{
		pb.KV_Put_FullMethodName: o.begin(m, pb.KV_Put_FullMethodName, 0,
			func() proto.Message { return new(pb.PutRequest) }),
		pb.KV_DeleteRange_FullMethodName: o.begin(m, pb.KV_DeleteRange_FullMethodName, 0,
			func() proto.Message { return new(pb.DeleteRangeRequest) }),
		pb.KV_Txn_FullMethodName: o.begin(m, pb.KV_Txn_FullMethodName, 0,
			func() proto.Message { return new(pb.TxnRequest) }),
		pb.KV_Range_FullMethodName: o.begin(m, pb.KV_Range_FullMethodName, 1,
			func() proto.Message { return new(pb.RangeRequest) }),
		pb.Lease_LeaseGrant_FullMethodName: o.begin(m, pb.Lease_LeaseGrant_FullMethodName, 0,
			func() proto.Message { return new(pb.LeaseGrantRequest) }),
		pb.Lease_LeaseKeepAlive_FullMethodName: o.begin(m,
			pb.Lease_LeaseKeepAlive_FullMethodName, 2,
			func() proto.Message { return new(pb.LeaseKeepAliveRequest) }),
	}
}

// begin returns the inline handler of one method. Writes, reads and keep-alives use separate queues
// (lanes), and the calls in each lane complete in order.
func (o Options) begin(
	m *Member, method string, lane int, empty func() proto.Message,
) grpcserver.Inline {
	shared := &inlineMethod{member: m, options: o, method: method, lane: lane}
	return func(ctx context.Context, md metadata.MD, message []byte) grpcserver.Call {
		header := func(key string) []string { return md[key] } // all keys are in lower case
		if o.isCutOff() || len(header(rpctypes.MetadataRequireLeaderKey)) > 0 &&
			(!m.Local.HasLeader() || method == pb.Lease_LeaseKeepAlive_FullMethodName) {
			// the regular handler cancels a require-leader stream when the leader is lost
			return nil
		}
		if v := header(rpctypes.MetadataClientAPIVersionKey); len(v) > 0 &&
			!utf8.ValidString(v[0]) {
			return nil
		}
		if method == pb.KV_Range_FullMethodName && o.rejectsReads(m) {
			return nil
		}
		req := empty()
		begun := m.Requests.Begin(callerWith(ctx, header), req, message)
		if begun == nil {
			return nil
		}
		return &inlineCall{
			Pending: begun, inlineMethod: shared, ctx: ctx, md: md, req: req,
			began: time.Now(), observed: o.Observer.CallBegun(method, md),
		}
	}
}

// inlineMethod holds what the inline calls of one method have in common.
type inlineMethod struct {
	member  *Member
	options Options
	method  string
	lane    int
}

// inlineCall is an in-flight request that was started inline.
type inlineCall struct {
	request.Pending
	*inlineMethod
	ctx   context.Context // the connection's context
	md    metadata.MD
	req   proto.Message
	began time.Time
	// time spent in consensus before the store was queried; 0 if the query was fast
	consensusTime time.Duration
	observed      bool
}

// Lane implements grpcserver.Call.
func (c *inlineCall) Lane() int { return c.lane }

// Finish implements grpcserver.Call.
func (c *inlineCall) Finish(cause error) (proto.Message, grpcserver.Progress, error) {
	resp, progress, err := c.Pending.Finish(cause)
	if progress == request.Finished {
		resp, err = c.end(resp, err)
		return resp, grpcserver.Finished, err
	}
	c.consensusTime = time.Since(c.began)
	if c.method != pb.Lease_LeaseKeepAlive_FullMethodName {
		return nil, grpcserver.NeedsGoroutine, nil
	}
	// The regular stream handler begins the request again, so end the inline call here.
	_, _, _ = c.Pending.Finish(context.Canceled)
	if c.observed {
		handedOver := status.Error(codes.Canceled, "request must take the slow path")
		c.options.Observer.CallEnded(c.method, c.began, handedOver)
	}
	return nil, grpcserver.NeedsGoroutine, nil
}

// Wait implements grpcserver.Call.
func (c *inlineCall) Wait(ctx context.Context) (proto.Message, error) {
	req, isRange := c.req.(*pb.RangeRequest)
	if !isRange {
		return c.end(c.member.Requests.Wait(ctx, c.Pending))
	}
	memory := new(arena.Arena)
	ctx = arena.With(withLargeRanges(ctx, req), memory)
	resp, err := c.end(c.member.Requests.Wait(ctx, c.Pending))
	if err != nil {
		return nil, err
	}
	return borrowedRangeResponse{resp.(rangeResponse), memory}, nil
}

// end reports the result to the observer and the request log, and converts it for the client.
func (c *inlineCall) end(resp proto.Message, err error) (proto.Message, error) {
	if err != nil {
		resp, err = nil, Status(err)
	}
	if read, ok := resp.(*pb.RangeResponse); ok {
		reportRevisionRead(c.ctx, c.member.Watches, c.req.(*pb.RangeRequest), read)
	}
	if c.observed {
		c.options.Observer.CallEnded(c.method, c.began, err)
	}
	if c.options.Log != nil {
		// Leave out the wait for admission, or a throttled client would flood the log.
		began := c.began.Add(request.QueuedFor(c.Pending))
		c.options.Log.record(c.ctx,
			completedRequest{c.method, began, c.consensusTime, c.req, resp, err},
			c.md.Get)
	}
	return withFastEncoder(resp), err
}
