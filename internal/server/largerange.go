package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/internal/server/traffic"
)

type rangeSenderKey struct{}

// WithRangeSender returns a context in which a large Range passes its result to send instead of
// building it in memory. The response that Range returns then has no key-value pairs.
func WithRangeSender(ctx context.Context, send store.RangeSender) context.Context {
	return context.WithValue(ctx, rangeSenderKey{}, send)
}

// readRange reads a range that was authorized with allowed.
func (r *pendingRead) readRange(
	ctx context.Context, req *pb.RangeRequest, allowed access.Access,
) (*pb.RangeResponse, error) {
	s := r.server
	send, ok := ctx.Value(rangeSenderKey{}).(store.RangeSender)
	if !ok {
		return s.store.Range(ctx, req)
	}
	return s.store.RangeOrSend(ctx, req, func(resp *pb.RangeResponse, scan *mvcc.Scan) error {
		// The keys are fixed now. Check the permission before the first byte leaves.
		if err := allowed.Validate(); err != nil {
			return err
		}
		s.header(resp.Header)
		r.ticket.Yield()
		err := send(resp, scan)
		streamed := traffic.OfPairs(scan.VisitedKeys, scan.VisitedBytes)
		r.streamed = &streamed
		return err
	})
}
