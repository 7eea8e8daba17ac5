package etcdhttp

import (
	"context"
	"sync/atomic"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// jsonCopies estimates the memory that the gateway needs for a response, as a multiple of its
// protobuf size: the decoded message plus the JSON in a growing buffer.
const jsonCopies = 5

// GuardGateway wraps conn for use as Config.Gateway. It applies gate to each call and charges the
// response to the memory reservation of the HTTP request.
func GuardGateway(conn grpc.ClientConnInterface, gate *JoinGate) grpc.ClientConnInterface {
	return &gatewayConn{conn: conn, gate: gate}
}

type gatewayConn struct {
	conn grpc.ClientConnInterface
	gate *JoinGate
	// waitingBytes is the size of the responses that streams have received but not yet charged.
	waitingBytes atomic.Int64
}

// Invoke implements grpc.ClientConnInterface.
func (c *gatewayConn) Invoke(
	ctx context.Context, method string, req, resp any, opts ...grpc.CallOption,
) error {
	if err := checkReadOnly(ctx, req); err != nil {
		return err
	}
	if err := c.gate.admitCall(ctx, method, req); err != nil {
		return err
	}
	var err error
	if w := rangeWriterOf(ctx); w != nil {
		err = w.invoke(etcd.AsJSON(ctx), c.conn, req, resp.(*pb.RangeResponse), opts)
	} else {
		err = c.conn.Invoke(etcd.AsJSON(ctx), method, req, resp, opts...)
	}
	if err != nil {
		return err
	}
	// Exceed the memory budget rather than fail: the member has already admitted this response, and
	// it may belong to a write that was applied.
	size := int64(proto.Size(resp.(proto.Message)))
	budget.FromContext(ctx).Overdraw(jsonCopies * size)
	memoryOf(ctx).limitWriteTime(size)
	return nil
}

// NewStream implements grpc.ClientConnInterface.
func (c *gatewayConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := c.gate.admitCall(ctx, method, nil); err != nil {
		return nil, err
	}
	stream, err := c.conn.NewStream(etcd.AsJSON(ctx), desc, method, opts...)
	if err != nil {
		return nil, err
	}
	return &gatewayStream{ClientStream: stream, ctx: ctx, conn: c}, nil
}

// gatewayStream reserves memory for one response at a time.
type gatewayStream struct {
	grpc.ClientStream
	ctx  context.Context // the HTTP request's context
	conn *gatewayConn
}

// RecvMsg is called when the previous response has been written.
func (s *gatewayStream) RecvMsg(m any) error {
	memory := budget.FromContext(s.ctx)
	memory.Release()
	memoryOf(s.ctx).limitWriteTime(0)
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	size := int64(proto.Size(m.(proto.Message)))
	if err := s.conn.charge(s.ctx, size); err != nil {
		return etcd.Status(err)
	}
	memoryOf(s.ctx).limitWriteTime(size)
	return nil
}

// charge reserves the memory to encode a response of a stream. The response already occupies memory
// while it waits, so charge fails at once if the waiting responses exceed the whole budget.
func (c *gatewayConn) charge(ctx context.Context, sizeBytes int64) error {
	memory := budget.FromContext(ctx)
	waiting := c.waitingBytes.Add(sizeBytes)
	defer c.waitingBytes.Add(-sizeBytes)
	if sizeBytes > budget.SmallBytes/jsonCopies && waiting > max(sizeBytes, memory.Max()) {
		return budget.ErrExhausted
	}
	return memory.Use(ctx, jsonCopies*sizeBytes)
}

// isFromBrowser reports whether the HTTP request behind a call came from a browser.
func isFromBrowser(ctx context.Context) bool {
	md, _ := metadata.FromOutgoingContext(ctx)
	return len(md.Get(runtime.MetadataPrefix+"origin")) > 0
}
