package traffic

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A request costs 1, which is the work of a small put, plus 1 for each of these amounts. Written
// bytes cost more than read bytes because every member logs and stores them.
const (
	writtenBytesPerUnit = 1 << 10
	readBytesPerUnit    = 4 << 10
	returnedKeysPerUnit = 8
	countedKeysPerUnit  = 128
	deletedKeysPerUnit  = 4
)

// Size is the amount of work in a request or a response.
type Size struct {
	Cost  float64
	Bytes int // of keys and values
}

// Add adds other to s.
func (s *Size) Add(other Size) {
	s.Cost += other.Cost
	s.Bytes += other.Bytes
}

// OfRequest returns the size of a request, and whether it covers a key range. Most of the cost of
// such a request depends on its response.
func OfRequest(req any) (s Size, scan bool) {
	switch r := req.(type) {
	case *pb.PutRequest:
		s.Bytes = len(r.Key) + len(r.Value)
	case *pb.RangeRequest:
		s.Bytes, scan = len(r.Key), len(r.RangeEnd) > 0
	case *pb.DeleteRangeRequest:
		s.Bytes, scan = len(r.Key), len(r.RangeEnd) > 0
	case *pb.TxnRequest:
		for _, c := range r.Compare {
			scan = scan || len(c.GetRangeEnd()) > 0
		}
		// Both branches are replicated, but only one is executed.
		for _, ops := range [...][]*pb.RequestOp{r.Success, r.Failure} {
			var branch Size
			for _, op := range ops {
				size, isScan := OfRequest(RequestOf(op))
				branch.Add(size)
				scan = scan || isScan
			}
			s.Cost, s.Bytes = max(s.Cost, branch.Cost, 1), s.Bytes+branch.Bytes
		}
		return s, scan
	}
	s.Cost = 1 + float64(s.Bytes)/writtenBytesPerUnit
	return s, scan
}

// OfResponse returns what a response adds to the size of its request. resp may be nil.
func OfResponse(resp any) (s Size) {
	switch r := resp.(type) {
	case *pb.RangeResponse:
		s = ofKeys(r.GetKvs())
		s.Add(OfCount(r.GetCount()))
	case *pb.DeleteRangeResponse:
		s = ofKeys(r.GetPrevKvs())
		s.Cost += float64(r.GetDeleted()) / deletedKeysPerUnit
	case *pb.PutResponse:
		if previous := r.GetPrevKv(); previous != nil {
			s = ofKeys([]*mvccpb.KeyValue{previous})
		}
	case *pb.TxnResponse:
		for _, op := range r.GetResponses() {
			s.Add(OfResponse(ResponseOf(op)))
		}
	}
	return s
}

func ofKeys(kvs []*mvccpb.KeyValue) Size {
	bytes := 0
	for _, kv := range kvs {
		bytes += len(kv.Key) + len(kv.Value)
	}
	return OfPairs(len(kvs), bytes)
}

// OfPairs returns the size of returned key-value pairs.
func OfPairs(keys, bytes int) Size {
	return Size{float64(keys)/returnedKeysPerUnit + float64(bytes)/readBytesPerUnit, bytes}
}

// OfCount returns the size of visiting keys in the index, without returning them.
func OfCount(keys int64) Size { return Size{Cost: float64(keys) / countedKeysPerUnit} }

// RequestOf returns the request in an operation of a transaction, or nil.
func RequestOf(op *pb.RequestOp) any {
	switch {
	case op.GetRequestPut() != nil:
		return op.GetRequestPut()
	case op.GetRequestRange() != nil:
		return op.GetRequestRange()
	case op.GetRequestDeleteRange() != nil:
		return op.GetRequestDeleteRange()
	case op.GetRequestTxn() != nil:
		return op.GetRequestTxn()
	}
	return nil
}

// ResponseOf returns the response in a result of a transaction, or nil.
func ResponseOf(op *pb.ResponseOp) any {
	switch {
	case op.GetResponsePut() != nil:
		return op.GetResponsePut()
	case op.GetResponseRange() != nil:
		return op.GetResponseRange()
	case op.GetResponseDeleteRange() != nil:
		return op.GetResponseDeleteRange()
	case op.GetResponseTxn() != nil:
		return op.GetResponseTxn()
	}
	return nil
}

// Walk calls visit for each put, range and delete of a request, with its response or nil. For a
// transaction, it visits the branch that was executed, or both branches if resp is nil.
func Walk(req, resp any, visit func(req, resp any)) {
	txn, ok := req.(*pb.TxnRequest)
	if !ok {
		visit(req, resp)
		return
	}
	result, _ := resp.(*pb.TxnResponse)
	for branch, ops := range [...][]*pb.RequestOp{txn.Success, txn.Failure} {
		if result != nil && result.Succeeded != (branch == 0) {
			continue
		}
		for i, op := range ops {
			var inner any
			if results := result.GetResponses(); i < len(results) {
				inner = ResponseOf(results[i])
			}
			Walk(RequestOf(op), inner, visit)
		}
	}
}

// KeysOf returns the key range of a put, range or delete. ok is false for any other request.
func KeysOf(req any) (key, end []byte, ok bool) {
	switch r := req.(type) {
	case *pb.PutRequest:
		return r.Key, nil, true
	case *pb.RangeRequest:
		return r.Key, r.RangeEnd, true
	case *pb.DeleteRangeRequest:
		return r.Key, r.RangeEnd, true
	}
	return nil, nil, false
}
