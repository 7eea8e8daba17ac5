package etcd

import (
	"context"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/request"
)

// rangePartBytes is how much of a large range's response is encoded before it is written.
const rangePartBytes = 64 << 10

// withLargeRanges returns the context for a Range call. A large response is then encoded and sent
// while its values are read, as one gRPC message. The JSON gateway is excluded, because it would
// hold the whole message in this process.
func withLargeRanges(ctx context.Context, req *pb.RangeRequest) context.Context {
	if !mvcc.CanScan(req) || !grpcserver.CanRespondInParts(ctx) ||
		len(metadata.ValueFromIncomingContext(ctx, jsonKey)) > 0 {
		return ctx
	}
	return request.WithRangeSender(ctx, func(resp *pb.RangeResponse, scan *mvcc.Scan) error {
		return sendRange(ctx, resp, scan)
	})
}

// sendRange sends resp with the pairs of scan. gRPC sends the size of a message first, so the pairs
// are visited twice.
func sendRange(ctx context.Context, resp *pb.RangeResponse, scan *mvcc.Scan) error {
	b, tail := appendHeader(nil, resp.Header), appendRangeTotals(nil, resp)
	size := len(b) + len(tail)
	err := scan.Measure(ctx, func(kv *mvccpb.KeyValue, valueBytes int) {
		pairBytes := keyValueSize(kv)
		if valueBytes > 0 {
			pairBytes += 1 + protowire.SizeBytes(valueBytes)
		}
		size += 1 + protowire.SizeBytes(pairBytes)
	})
	if err != nil {
		return err
	}
	return grpcserver.RespondInParts(ctx, size, func(w io.Writer) error {
		err := scan.Each(ctx, func(kv *mvccpb.KeyValue) (err error) {
			if b = appendKeyValue(b, kv); len(b) >= rangePartBytes {
				_, err = w.Write(b)
				b = b[:0]
			}
			return err
		})
		if err == nil {
			_, err = w.Write(append(b, tail...))
		}
		return err
	})
}
