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

const (
	// rangePartBytes is how much of a large range's response is encoded before it is written.
	rangePartBytes = 64 << 10
	// partsKey is a metadata key that marks a Range call whose client accepts several messages.
	partsKey = "kvorum-range-parts"
)

// InParts marks a Range call of the JSON gateway as accepting several messages, which merge to the
// response. Each but the last is a part; see IsPart.
func InParts(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, partsKey, "1")
}

// IsPart reports whether further messages follow resp. A part has the header and some pairs. The
// last message then has the header and the totals.
func IsPart(resp *pb.RangeResponse) bool { return len(resp.Kvs) > 0 && resp.Count == 0 }

// withLargeRanges returns the context for a Range call. A large response is then encoded and sent
// while its values are read.
func withLargeRanges(ctx context.Context, req *pb.RangeRequest) context.Context {
	if !mvcc.CanScan(req) || !grpcserver.CanRespondInParts(ctx) {
		return ctx
	}
	send := sendRange
	if len(metadata.ValueFromIncomingContext(ctx, partsKey)) > 0 {
		send = sendParts
	} else if len(metadata.ValueFromIncomingContext(ctx, jsonKey)) > 0 {
		return ctx // the gateway would hold the whole message in this process, outside the budget
	}
	return request.WithRangeSender(ctx, func(resp *pb.RangeResponse, scan *mvcc.Scan) error {
		return send(ctx, resp, scan)
	})
}

// sendParts sends the pairs of scan ahead of resp, which the handler then returns.
func sendParts(ctx context.Context, resp *pb.RangeResponse, scan *mvcc.Scan) error {
	b := appendHeader(nil, resp.Header)
	headerBytes := len(b)
	err := scan.Each(ctx, func(kv *mvccpb.KeyValue) (err error) {
		b = appendKeyValue(b, kv)
		if len(b) >= rangePartBytes {
			err = grpcserver.SendAhead(ctx, b)
			b = b[:headerBytes]
		}
		return err
	})
	if err != nil || len(b) == headerBytes {
		return err
	}
	return grpcserver.SendAhead(ctx, b)
}

// sendRange sends resp with the pairs of scan, as one message. gRPC sends the size of a message
// first, so the pairs are visited twice.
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
			b = appendKeyValue(b, kv)
			if len(b) >= rangePartBytes {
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
