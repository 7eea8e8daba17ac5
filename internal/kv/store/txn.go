package store

import (
	"bytes"
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// view is the data that a transaction's compares read: an mvcc.Writer or a revisionView.
type view interface {
	// Each calls visit for the keys of a range until it returns false. It does not hold
	// all values at once.
	Each(req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool) error
}

// selectBranches evaluates the compares of a transaction and of its nested transactions, all
// against the state before the transaction. It appends the outcomes to path in execution order.
func selectBranches(v view, req *pb.TxnRequest, path []bool) ([]bool, error) {
	succeeded := true
	for _, c := range req.Compare {
		ok, err := compare(v, c)
		if err != nil {
			return nil, err
		}
		if succeeded = ok; !succeeded {
			break
		}
	}
	path = append(path, succeeded)
	for _, op := range branch(req, succeeded) {
		if txn := op.GetRequestTxn(); txn != nil {
			var err error
			if path, err = selectBranches(v, txn, path); err != nil {
				return nil, err
			}
		}
	}
	return path, nil
}

func branch(req *pb.TxnRequest, succeeded bool) []*pb.RequestOp {
	if succeeded {
		return req.Success
	}
	return req.Failure
}

// compare reports whether c is true for every key in its range. If the range is empty, c is
// evaluated against a zero key-value pair, except that a value comparison is always false.
func compare(v view, c *pb.Compare) (bool, error) {
	// Every member evaluates this form for every write of Kubernetes, so it avoids the allocations
	// of Each.
	if a, ok := v.(*applier); ok && len(c.RangeEnd) == 0 && c.Target != pb.Compare_VALUE {
		var kv mvccpb.KeyValue
		a.ReadMetadata(c.Key, &kv)
		return compareOne(c, &kv), nil
	}
	var found, succeeded bool
	err := v.Each(&pb.RangeRequest{
		Key: c.Key, RangeEnd: c.RangeEnd, KeysOnly: c.Target != pb.Compare_VALUE,
	}, func(kv *mvccpb.KeyValue) bool {
		found, succeeded = true, compareOne(c, kv)
		return succeeded
	})
	if !found {
		succeeded = c.Target != pb.Compare_VALUE && compareOne(c, &mvccpb.KeyValue{})
	}
	return succeeded, err
}

func compareOne(c *pb.Compare, kv *mvccpb.KeyValue) bool {
	var order int
	switch c.Target {
	case pb.Compare_VALUE:
		order = bytes.Compare(kv.Value, c.GetValue())
	case pb.Compare_CREATE:
		order = cmp.Compare(kv.CreateRevision, c.GetCreateRevision())
	case pb.Compare_MOD:
		order = cmp.Compare(kv.ModRevision, c.GetModRevision())
	case pb.Compare_VERSION:
		order = cmp.Compare(kv.Version, c.GetVersion())
	case pb.Compare_LEASE:
		order = cmp.Compare(kv.Lease, c.GetLease())
	}
	switch c.Result {
	case pb.Compare_EQUAL:
		return order == 0
	case pb.Compare_NOT_EQUAL:
		return order != 0
	case pb.Compare_GREATER:
		return order > 0
	case pb.Compare_LESS:
		return order < 0
	}
	return true
}

// rangeResponse converts a result to a RangeResponse. Only the revision is set in the header.
func rangeResponse(res *mvcc.Result) *pb.RangeResponse {
	r := new(struct { // one allocation, because this is a hot path
		pb.RangeResponse
		header pb.ResponseHeader
	})
	r.header.Revision = res.Revision
	r.Header, r.Kvs, r.More, r.Count = &r.header, res.KVs, res.More, res.Count
	return &r.RangeResponse
}

func revisionHeader(rev int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: rev} }
