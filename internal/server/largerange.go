package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/access"
)

type rangeSenderKey struct{}

// WithRangeSender returns a context in which a large Range passes its result to send instead of
// building it in memory. The response that Range returns then has no key-value pairs.
func WithRangeSender(ctx context.Context, send store.RangeSender) context.Context {
	return context.WithValue(ctx, rangeSenderKey{}, send)
}

// readRange reads a range that was authorized with allowed.
func (s *Server) readRange(
	ctx context.Context, req *pb.RangeRequest, allowed access.Access,
) (*pb.RangeResponse, error) {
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
		return send(resp, scan)
	})
}
