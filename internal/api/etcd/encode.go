package etcd

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/arena"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// These types wrap the most frequent responses with handwritten encoders, because the protobuf
// library takes longer to encode one than the store takes to produce it.
type (
	putResponse       struct{ *pb.PutResponse } // without PrevKv
	rangeResponse     struct{ *pb.RangeResponse }
	keepAliveResponse struct{ *pb.LeaseKeepAliveResponse }
)

// withFastEncoder wraps resp in a handwritten encoder if there is one for its type.
func withFastEncoder(resp proto.Message) proto.Message {
	switch resp := resp.(type) {
	case *pb.PutResponse:
		if resp.PrevKv == nil {
			return putResponse{resp}
		}
	case *pb.RangeResponse:
		return rangeResponse{resp}
	case *pb.LeaseKeepAliveResponse:
		return keepAliveResponse{resp}
	}
	return resp
}

// rangeOverheadBytes is an upper bound on the size of a RangeResponse without its key-value pairs.
const rangeOverheadBytes = 72

// AppendTo implements grpcserver.Appender.
func (a putResponse) AppendTo(b []byte) []byte { return appendHeader(b, a.Header) }

// AppendTo implements grpcserver.Appender.
func (a keepAliveResponse) AppendTo(b []byte) []byte {
	b = wire.AppendNumber(appendHeader(b, a.Header), 2, uint64(a.ID))
	return wire.AppendNumber(b, 3, uint64(a.TTL))
}

// AppendTo implements grpcserver.Appender.
func (a rangeResponse) AppendTo(b []byte) []byte {
	size := rangeOverheadBytes
	for _, kv := range a.Kvs {
		size += 1 + protowire.SizeBytes(keyValueSize(kv))
	}
	b = appendHeader(wire.Grow(b, size), a.Header)
	for _, kv := range a.Kvs {
		b = appendKeyValue(b, kv)
	}
	return appendRangeTotals(b, a.RangeResponse)
}

// borrowedRangeResponse is a response whose pairs are in an arena. It can be encoded only once.
type borrowedRangeResponse struct {
	rangeResponse
	memory *arena.Arena
}

// AppendTo implements grpcserver.Appender.
func (a borrowedRangeResponse) AppendTo(b []byte) []byte {
	b = a.rangeResponse.AppendTo(b)
	a.Kvs = nil // a later use must not see the pairs of another client
	a.memory.Free()
	return b
}

// appendRangeTotals appends the fields of a RangeResponse that follow its key-value pairs.
func appendRangeTotals(b []byte, r *pb.RangeResponse) []byte {
	b = wire.AppendNumber(b, 3, uint64(protowire.EncodeBool(r.More)))
	return wire.AppendNumber(b, 4, uint64(r.Count))
}

// appendHeader appends the response header, which is the first field of every response.
func appendHeader(b []byte, h *pb.ResponseHeader) []byte {
	if h == nil {
		return b
	}
	leaderID := h.ProtoReflect().GetUnknown() // see local.LeaderHint
	size := wire.NumberSize(h.ClusterId) + wire.NumberSize(h.MemberId) +
		wire.NumberSize(uint64(h.Revision)) +
		wire.NumberSize(h.RaftTerm) + len(leaderID)
	b = protowire.AppendTag(b, headerField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(size))
	b = wire.AppendNumber(b, 1, h.ClusterId)
	b = wire.AppendNumber(b, 2, h.MemberId)
	b = wire.AppendNumber(b, 3, uint64(h.Revision))
	return append(wire.AppendNumber(b, 4, h.RaftTerm), leaderID...)
}

// appendKeyValue appends one key-value pair of a RangeResponse.
func appendKeyValue(b []byte, kv *mvccpb.KeyValue) []byte {
	b = protowire.AppendTag(b, 2, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(keyValueSize(kv)))
	b = wire.AppendBytes(b, 1, kv.Key)
	b = wire.AppendNumber(b, 2, uint64(kv.CreateRevision))
	b = wire.AppendNumber(b, 3, uint64(kv.ModRevision))
	b = wire.AppendNumber(b, 4, uint64(kv.Version))
	b = wire.AppendBytes(b, 5, kv.Value)
	return wire.AppendNumber(b, 6, uint64(kv.Lease))
}

func keyValueSize(kv *mvccpb.KeyValue) int {
	return wire.BytesSize(kv.Key) + wire.NumberSize(uint64(kv.CreateRevision)) +
		wire.NumberSize(uint64(kv.ModRevision)) + wire.NumberSize(uint64(kv.Version)) +
		wire.BytesSize(kv.Value) + wire.NumberSize(uint64(kv.Lease))
}
