package store

import (
	"bytes"
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// A small request can have a huge response. The size of the response is estimated from the index
// before the request is executed or proposed, while the request can still be rejected. A committed
// write cannot be rejected for a reason that is local to one member. If its response still exceeds
// the limit, because the data has grown in the meantime, Apply makes all changes and omits the
// response.

// maxUnmeasuredReads is the number of single keys that a request may read before the size of its
// response has to be estimated.
const maxUnmeasuredReads = 8

// MayHaveLargeResponse reports whether a write needs ReserveResponse before it is proposed.
func MayHaveLargeResponse(req proto.Message) bool {
	switch req := req.(type) {
	case *pb.PutRequest:
		return req.IgnoreValue
	case *pb.DeleteRangeRequest:
		return req.PrevKv && len(req.RangeEnd) > 0
	case *pb.TxnRequest:
		return countReads(req) > maxUnmeasuredReads
	}
	return false
}

// countReads counts the values that both branches of a transaction load. An operation that returns
// a key range, and a put that keeps its value, each count as more than maxUnmeasuredReads.
func countReads(req *pb.TxnRequest) (n int) {
	for _, ops := range [...][]*pb.RequestOp{req.Success, req.Failure} {
		for _, op := range ops {
			get := op.GetRequestRange()
			put := op.GetRequestPut()
			del := op.GetRequestDeleteRange()
			getsRange := len(get.GetRangeEnd()) > 0 && !get.CountOnly
			returnsDeletedRange := len(del.GetRangeEnd()) > 0 && del.PrevKv
			switch {
			// A put that keeps its value loads and copies it, however small the request is.
			case getsRange, returnsDeletedRange, put.GetIgnoreValue():
				n += maxUnmeasuredReads + 1
			case get != nil, put.GetPrevKv(), del.GetPrevKv():
				n++
			case op.GetRequestTxn() != nil:
				n += countReads(op.GetRequestTxn())
			}
		}
	}
	return n
}

// ReserveResponse reserves memory for the response to a write, using the reservation in ctx. For a
// transaction, it reserves enough for the larger branch. It returns budget.ErrTooLarge or
// budget.ErrExhausted if the write should not be proposed.
func (r *keyReader) ReserveResponse(ctx context.Context, req proto.Message) error {
	g, err := r.db.acquireOpen()
	if err != nil {
		return err
	}
	memory := budget.FromContext(ctx)
	memory.Release() // release the reservation of an earlier attempt
	e := estimator{ctx: ctx, state: g.state, maxBytes: min(memory.Max(), r.db.opts.ResponseBytes)}
	var size int64
	switch req := req.(type) {
	case *pb.PutRequest:
		size = e.put(req)
	case *pb.DeleteRangeRequest:
		size = e.delete(req)
	case *pb.TxnRequest:
		e.notePuts(req)
		size = e.txn(req)
	}
	r.db.release(g) // before Reserve, which may wait
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case size > e.maxBytes:
		return budget.ErrTooLarge
	}
	return memory.Reserve(ctx, size)
}

// estimator sums the memory that a response needs. It stops once the sum exceeds maxBytes.
type estimator struct {
	ctx      context.Context
	state    *mvcc.State
	maxBytes int64
	puts     []writtenKey // sorted by key; later operations of the transaction may read them
}

// writtenKey is a put of the transaction. The index does not have it yet.
type writtenKey struct {
	key []byte
	// size is the response memory of this key, and total that of this key and all preceding keys.
	size, total int64
}

// notePuts sets puts from all branches. With cumulative sizes, the puts in a range cost two binary
// searches, and a transaction with many ranges and puts does not take quadratic time.
func (e *estimator) notePuts(req *pb.TxnRequest) {
	e.collectPuts(req)
	slices.SortFunc(e.puts, func(a, b writtenKey) int { return bytes.Compare(a.key, b.key) })
	var total int64
	for i := range e.puts {
		total += e.puts[i].size
		e.puts[i].total = total
	}
}

func (e *estimator) collectPuts(req *pb.TxnRequest) {
	for _, op := range slices.Concat(req.Success, req.Failure) {
		if put := op.GetRequestPut(); put != nil {
			size := mvcc.ResponseBytes(len(put.Key) + len(put.Value))
			e.puts = append(e.puts, writtenKey{key: put.Key, size: size})
		} else if txn := op.GetRequestTxn(); txn != nil {
			e.collectPuts(txn)
		}
	}
}

// putBytesBelow returns the response memory of the written keys that sort before key.
func (e *estimator) putBytesBelow(key []byte) int64 {
	i, _ := slices.BinarySearchFunc(e.puts, key,
		func(w writtenKey, key []byte) int { return bytes.Compare(w.key, key) })
	if i == 0 {
		return 0
	}
	return e.puts[i-1].total
}

// txn estimates the larger branch, because the compares are evaluated only when it is applied.
func (e *estimator) txn(req *pb.TxnRequest) int64 {
	return max(e.operations(req.Success), e.operations(req.Failure))
}

func (e *estimator) operations(ops []*pb.RequestOp) (size int64) {
	for _, op := range ops {
		if size > e.maxBytes || e.ctx.Err() != nil {
			break
		}
		switch r := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			size += e.get(r.RequestRange)
		case *pb.RequestOp_RequestPut:
			size += e.put(r.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			size += e.delete(r.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			size += e.txn(r.RequestTxn)
		}
	}
	return size
}

// get estimates a range as its stored keys, plus the puts of the transaction that fall into it.
func (e *estimator) get(req *pb.RangeRequest) int64 {
	size := e.state.RangeBytes(req, e.maxBytes)
	if len(e.puts) == 0 || req.CountOnly {
		return size
	}
	var belowEnd int64
	switch {
	case len(req.RangeEnd) == 0:
		belowEnd = e.putBytesBelow(keyAfter(req.Key))
	case isUnbounded(req.RangeEnd):
		belowEnd = e.puts[len(e.puts)-1].total
	default:
		belowEnd = e.putBytesBelow(req.RangeEnd)
	}
	// The difference is negative for a range that ends before its start.
	return size + max(0, belowEnd-e.putBytesBelow(req.Key))
}

// put estimates the memory for the previous value, which is loaded both for prev_kv and for
// ignore_value.
func (e *estimator) put(req *pb.PutRequest) int64 {
	if !req.PrevKv && !req.IgnoreValue {
		return 0
	}
	return e.state.RangeBytes(&pb.RangeRequest{Key: req.Key}, e.maxBytes)
}

func (e *estimator) delete(req *pb.DeleteRangeRequest) int64 {
	if !req.PrevKv {
		return 0
	}
	return e.state.RangeBytes(&pb.RangeRequest{Key: req.Key, RangeEnd: req.RangeEnd}, e.maxBytes)
}
