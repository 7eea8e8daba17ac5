package main

import (
	"encoding/binary"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// request is an encoded gRPC request.
type request struct {
	method  string
	message []byte
	// minResponse is the size in bytes below which a response cannot contain the expected data.
	minResponse int
}

// requests returns request n of a workload, encoded in buf. It is safe for concurrent use.
type requests func(n int, buf []byte) request

// keyFunc returns the key of request n.
type keyFunc func(n int) []byte

// binaryKeys cycles through the same keys as etcd's benchmark tool.
func binaryKeys(size, count int) keyFunc {
	return func(n int) []byte {
		key := make([]byte, size)
		binary.PutVarint(key, int64(n%count))
		return key
	}
}

// objectPrefix is the common prefix of objectKeys.
const objectPrefix = "/registry/pods/"

// objectKeys cycles through keys like those of Kubernetes, in scattered order.
func objectKeys(count int) keyFunc {
	const stride, namespaces = 1_000_003, 100 // The stride is prime, so every key is visited.
	return func(n int) []byte {
		i := n % count * stride % count
		return fmt.Appendf(nil, "%steam-%d/checkout-service-%d", objectPrefix, i%namespaces, i)
	}
}

// Field numbers in etcd's rpc.proto. Requests are encoded directly, which takes less CPU.
const (
	keyField, valueField                         = 1, 2    // PutRequest
	rangeEndField, limitField, serializableField = 2, 3, 7 // RangeRequest
	successField                                 = 2       // TxnRequest
	rangeOpField, putOpField                     = 1, 2    // RequestOp
	leaseIDField, ttlField, grantIDField         = 1, 1, 2 // keep-alive and grant requests
)

func appendBytes(buf []byte, field protowire.Number, data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(buf, field, protowire.BytesType), data)
}

func appendNumber(buf []byte, field protowire.Number, n int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(buf, field, protowire.VarintType), uint64(n))
}

// putRequests writes a distinct value with each request.
func putRequests(key keyFunc, size int) requests {
	return func(n int, buf []byte) request {
		buf = protowire.AppendTag(appendBytes(buf, keyField, key(n)), valueField,
			protowire.BytesType)
		buf = sharedValues.append(protowire.AppendVarint(buf, uint64(size)), size)
		return request{method: pb.KV_Put_FullMethodName, message: buf}
	}
}

// getRequests reads existing keys whose values have the given size.
func getRequests(key keyFunc, size int, serializable bool) requests {
	return func(n int, buf []byte) request {
		buf = appendBytes(buf, keyField, key(n))
		if serializable {
			buf = appendNumber(buf, serializableField, 1)
		}
		return request{pb.KV_Range_FullMethodName, buf, size}
	}
}

// firstKeysRequests reads the first keys of the database.
func firstKeysRequests(limit int) requests {
	return func(_ int, buf []byte) request {
		buf = appendBytes(appendBytes(buf, keyField, []byte{0}), rangeEndField, []byte{0})
		return request{pb.KV_Range_FullMethodName, appendNumber(buf, limitField, limit), valueSize}
	}
}

// inTxn wraps each put or range in a transaction.
func inTxn(inner requests) requests {
	return func(n int, buf []byte) request {
		r, field := inner(n, buf), protowire.Number(rangeOpField)
		if r.method == pb.KV_Put_FullMethodName {
			field = putOpField
		}
		op := appendBytes(nil, field, r.message)
		r.method, r.message = pb.KV_Txn_FullMethodName, appendBytes(r.message[:0], successField, op)
		return r
	}
}

// alternating takes requests from a and b in turn.
func alternating(a, b requests) requests {
	return func(n int, buf []byte) request {
		if n%2 == 0 {
			return a(n/2, buf)
		}
		return b(n/2, buf)
	}
}

// grantRequests grants the leases with the IDs from first.
func grantRequests(first int) requests {
	return func(n int, buf []byte) request {
		buf = appendNumber(appendNumber(buf, ttlField, grantTTL), grantIDField, first+n)
		return request{method: pb.Lease_LeaseGrant_FullMethodName, message: buf}
	}
}

// keepAliveRequests renews count leases with the IDs from first, each time on a new stream.
func keepAliveRequests(first, count int) requests {
	return func(n int, buf []byte) request {
		buf = appendNumber(buf, leaseIDField, first+n%count)
		return request{pb.Lease_LeaseKeepAlive_FullMethodName, buf, 1}
	}
}
