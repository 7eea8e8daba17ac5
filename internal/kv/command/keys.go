package command

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// Keys is a set of keys that an operation accesses.
type Keys struct {
	Use Use
	// Key and End give a range as in a RangeRequest, unless Use is Revoked.
	Key, End []byte
	// Lease is the lease to which the keys are attached, if Use is Revoked.
	Lease lease.ID
	// Revision is the revision to read, or 0 for the latest.
	Revision int64
}

// Use is the way in which an operation accesses keys.
type Use int

// The uses of keys.
const (
	Written  Use = iota // one key is put
	Deleted             // the range is deleted
	Examined            // the range affects the changes, as in a compare
	Returned            // the range affects only the response
	Revoked             // the keys are deleted together with their lease
)

func keysOfPut(r *pb.PutRequest, visit func(Keys)) { visit(Keys{Use: Written, Key: r.Key}) }

func keysOfDelete(r *pb.DeleteRangeRequest, visit func(Keys)) {
	visit(Keys{Use: Deleted, Key: r.Key, End: r.RangeEnd})
}

func keysOfRange(r *pb.RangeRequest, visit func(Keys)) {
	visit(Keys{Use: Returned, Key: r.Key, End: r.RangeEnd, Revision: r.Revision})
}

func keysOfTxn(req *pb.TxnRequest, visit func(Keys)) {
	for _, c := range req.Compare {
		visit(Keys{Use: Examined, Key: c.Key, End: c.RangeEnd})
	}
	for _, ops := range [][]*pb.RequestOp{req.Success, req.Failure} {
		for _, op := range ops {
			switch r := op.Request.(type) {
			case *pb.RequestOp_RequestPut:
				keysOfPut(r.RequestPut, visit)
			case *pb.RequestOp_RequestRange:
				keysOfRange(r.RequestRange, visit)
			case *pb.RequestOp_RequestDeleteRange:
				keysOfDelete(r.RequestDeleteRange, visit)
			case *pb.RequestOp_RequestTxn:
				keysOfTxn(r.RequestTxn, visit)
			}
		}
	}
}
