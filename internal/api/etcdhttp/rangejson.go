package etcdhttp

import (
	"encoding/base64"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// pairJSONBytes is the size of a key-value pair in JSON without its key and value, if its numbers
// have a usual length.
const pairJSONBytes = 112

// marshalRange encodes a response as protojson does, but several times as fast. protojson copies
// each value four times, and searches its base64 form for characters to escape.
func marshalRange(resp *pb.RangeResponse) ([]byte, error) {
	out, err := rangeStart(resp.Header)
	if err != nil {
		return nil, err
	}
	return appendRangeEnd(appendPairs(out, resp.Kvs), resp), nil
}

// rangeStart returns what precedes the first pair.
func rangeStart(h *pb.ResponseHeader) ([]byte, error) {
	header, err := marshalOptions.Marshal(h)
	return slices.Concat([]byte(`{"header":`), header, []byte(`,"kvs":[`)), err
}

// appendPairs continues the array of pairs, and leaves space for appendRangeEnd.
func appendPairs(out []byte, kvs []*mvccpb.KeyValue) []byte {
	size := pairJSONBytes
	for _, kv := range kvs {
		size += base64.StdEncoding.EncodedLen(len(kv.Key)+len(kv.Value)) + pairJSONBytes
	}
	out = wire.Grow(out, size)
	for _, kv := range kvs {
		out = append(textutil.AppendJSONComma(out), '{')
		out = appendBytesField(out, `"key":"`, kv.Key)
		out = appendNumberField(out, `"create_revision":"`, kv.CreateRevision)
		out = appendNumberField(out, `"mod_revision":"`, kv.ModRevision)
		out = appendNumberField(out, `"version":"`, kv.Version)
		out = appendBytesField(out, `"value":"`, kv.Value)
		out = appendNumberField(out, `"lease":"`, kv.Lease)
		out = append(out, '}')
	}
	return out
}

// appendRangeEnd appends what follows the last pair.
func appendRangeEnd(out []byte, resp *pb.RangeResponse) []byte {
	out = append(out, ']')
	if resp.More {
		out = append(out, `,"more":true`...)
	}
	out = appendNumberField(out, `"count":"`, resp.Count)
	return append(out, '}')
}

// appendBytesField appends a field, unless the value is empty.
func appendBytesField(out []byte, start string, value []byte) []byte {
	if len(value) == 0 {
		return out
	}
	out = append(textutil.AppendJSONComma(out), start...)
	return append(base64.StdEncoding.AppendEncode(out, value), '"')
}

// appendNumberField appends a field, unless the value is zero.
func appendNumberField(out []byte, start string, value int64) []byte {
	if value == 0 {
		return out
	}
	out = append(textutil.AppendJSONComma(out), start...)
	return append(strconv.AppendInt(out, value, 10), '"')
}
