package store

import (
	"bytes"
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// view is the data that a transaction's compares read: an *applier or a *revisionView.
type view interface {
	// Each calls visit for the keys of a range until it returns false. It does not hold
	// all values at once.
	Each(req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool) error
}

// selectBranches evaluates the compares of a transaction and of its nested transactions, all
// against the state before the transaction. It appends the outcomes to path in execution order.
//
// The path thus has one element for each transaction that runs: true for its success branch. In
// If(false).Else(Put, If(true).Then(Put)), it is [false, true]. As in etcd, it is complete before
// the first write, so a nested compare does not see the operations that precede it.
func selectBranches(v view, req *pb.TxnRequest, path []bool) ([]bool, error) {
	succeeded := true
	for _, c := range req.Compare {
		ok, err := compare(v, c)
		if err != nil {
			return nil, err
		}
		if !ok {
			succeeded = false
			break
		}
	}
	path = append(path, succeeded)
	for _, op := range branch(req, succeeded) {
		if txn := op.GetRequestTxn(); txn != nil {
			var err error
			path, err = selectBranches(v, txn, path)
			if err != nil {
				return nil, err
			}
		}
	}
	return path, nil
}

// takeBranch removes the outcome of the next transaction from a path.
func takeBranch(path *[]bool) (succeeded bool) {
	succeeded = (*path)[0]
	*path = (*path)[1:]
	return succeeded
}

// checkConsumed checks the rest of a path after its transaction has run. If an outcome remains,
// other branches have run than those that were selected and checked.
func checkConsumed(rest []bool) error {
	if len(rest) > 0 {
		return assert.Failed("all selected branches have run, but %d remain", len(rest))
	}
	return nil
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
	needsValue := c.Target == pb.Compare_VALUE
	readsMetadataOfOneKey := len(c.RangeEnd) == 0 && !needsValue
	// Every member evaluates such a compare for every write of Kubernetes, so Apply avoids the
	// allocations of Each. The call is on the concrete type, so that kv can stay on the stack.
	a, isApplying := v.(*applier)
	if isApplying && readsMetadataOfOneKey {
		var kv mvccpb.KeyValue
		a.ReadMetadata(c.Key, &kv)
		return compareOne(c, &kv), nil
	}
	var found, succeeded bool
	keys := &pb.RangeRequest{Key: c.Key, RangeEnd: c.RangeEnd, KeysOnly: !needsValue}
	err := v.Each(keys, func(kv *mvccpb.KeyValue) bool {
		found = true
		succeeded = compareOne(c, kv)
		return succeeded
	})
	if !found {
		// As in etcd, an absent key has revision 0, but does not have an empty value.
		succeeded = !needsValue && compareOne(c, &mvccpb.KeyValue{})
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
	default:
		order = 0 // as in etcd, an unknown target compares as equal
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
	return true // as in etcd, for an unknown operator
}

// rangeResponse converts a result to a RangeResponse. Only the revision is set in the header.
func rangeResponse(res *mvcc.Result) *pb.RangeResponse {
	r := new(struct { // one allocation, because this is a hot path
		pb.RangeResponse
		header pb.ResponseHeader
	})
	r.header.Revision = res.Revision
	r.Header = &r.header
	r.Kvs = res.KVs
	r.More = res.More
	r.Count = res.Count
	return &r.RangeResponse
}

func revisionHeader(rev int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: rev} }

// walk calls visit for each operation in the branches selected by path. It descends into nested
// transactions instead of visiting them, and returns the unused remainder of path.
func walk(req *pb.TxnRequest, path []bool, visit func(*pb.RequestOp) error) ([]bool, error) {
	rest := path
	succeeded := takeBranch(&rest)
	for _, op := range branch(req, succeeded) {
		var err error
		if txn := op.GetRequestTxn(); txn != nil {
			rest, err = walk(txn, rest, visit)
		} else {
			err = visit(op)
		}
		if err != nil {
			return nil, err
		}
	}
	return rest, nil
}
