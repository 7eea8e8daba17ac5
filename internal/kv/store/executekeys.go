package store

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// Each operation on keys has two phases. Its checks can reject it, and change nothing. After them,
// any error is a local failure, because the command may be partly applied.

// checkPut returns an error if the put cannot be applied to the current state.
func (a *applier) checkPut(r *pb.PutRequest) error {
	if r.Lease != 0 && !a.leases.exists(lease.ID(r.Lease)) {
		return ErrLeaseNotFound // the key would never expire
	}
	keepsPart := r.IgnoreValue || r.IgnoreLease
	if keepsPart && !a.Exists(r.Key) {
		return ErrKeyNotFound
	}
	return nil
}

// put executes a put that has passed its checks.
func (a *applier) put(r *pb.PutRequest, needResponse bool) (*pb.PutResponse, error) {
	// The response and its budget are local to this member. They decide whether the previous pair
	// is returned, but must not affect what is stored.
	returnsPrevious := false
	if r.PrevKv && needResponse {
		returnsPrevious = a.reservePrevKVs(r.Key, nil)
	}
	var previous *mvccpb.KeyValue
	if returnsPrevious || r.IgnoreValue {
		var err error
		previous, err = a.Get(r.Key)
		if err != nil {
			return nil, fatal(err)
		}
	}
	value := r.Value
	if r.IgnoreValue {
		value = previous.GetValue()
	}
	leaseID := r.Lease
	if r.IgnoreLease {
		leaseID = a.Lease(r.Key)
	}
	// The block of a compressed command can be stored as it is only if it holds exactly this value.
	// It may instead hold the value of another put, or the whole command.
	blockHoldsValue := len(value) > 0 && bytes.Equal(value, a.block.Content)
	if blockHoldsValue {
		a.PutCompressed(r.Key, a.block.Content, a.block.Compressed, leaseID)
	} else {
		a.Put(r.Key, value, leaseID)
	}
	if !needResponse {
		return nil, nil
	}
	resp := &putResponseAlloc{header: pb.ResponseHeader{Revision: a.Revision()}}
	resp.Header = &resp.header
	if returnsPrevious {
		resp.PrevKv = previous
	}
	return &resp.PutResponse, nil
}

// putResponseAlloc holds a response and its header so that both take one allocation.
type putResponseAlloc struct {
	pb.PutResponse
	header pb.ResponseHeader
}

// deleteRange executes a deletion, which needs no checks.
func (a *applier) deleteRange(
	r *pb.DeleteRangeRequest, needResponse bool,
) (*pb.DeleteRangeResponse, error) {
	returnsPrevious := false
	if r.PrevKv && needResponse {
		returnsPrevious = a.reservePrevKVs(r.Key, r.RangeEnd)
	}
	deleted, prevs, err := a.DeleteRange(r.Key, r.RangeEnd, returnsPrevious)
	if err != nil {
		return nil, fatal(err)
	}
	return &pb.DeleteRangeResponse{
		Header: revisionHeader(a.Revision()), Deleted: deleted, PrevKvs: prevs,
	}, nil
}

// txn evaluates the compares, checks that every operation in the selected branches can be applied,
// and then applies the operations.
func (a *applier) txn(req *pb.TxnRequest, needResponse bool) (*pb.TxnResponse, error) {
	path, err := selectBranches(a, req, nil)
	if err != nil {
		return nil, fatal(err)
	}
	a.tookFailureBranch = !path[0]
	if err := a.checkBranch(req, path); err != nil {
		return nil, err
	}
	if err := a.checkTxnQuota(req, path); err != nil {
		return nil, err
	}
	resp, err := a.run(req, &path, needResponse)
	if err != nil {
		return nil, err
	}
	if err := checkConsumed(path); err != nil {
		return nil, fatal(err)
	}
	if !needResponse {
		return nil, nil
	}
	resp.Header.Revision = a.Revision()
	return resp, nil
}

// checkBranch checks every operation in the branches selected by path against the state before the
// transaction. A later check could not undo the operations that precede it.
func (a *applier) checkBranch(req *pb.TxnRequest, path []bool) error {
	_, err := walk(req, path, func(op *pb.RequestOp) error {
		if p := op.GetRequestPut(); p != nil {
			return a.checkPut(p)
		}
		if r := op.GetRequestRange(); r != nil {
			return a.CheckRevision(r.Revision)
		}
		return nil
	})
	return err
}

// run executes the operations in the branches selected by path, and consumes the elements of path
// that it uses.
func (a *applier) run(
	req *pb.TxnRequest, path *[]bool, needResponse bool,
) (*pb.TxnResponse, error) {
	succeeded := takeBranch(path)
	ops := branch(req, succeeded)
	var responses []*pb.ResponseOp
	if needResponse {
		responses = make([]*pb.ResponseOp, 0, len(ops))
	}
	for _, op := range ops {
		r, err := a.operation(op, path, needResponse)
		if err != nil {
			return nil, fatal(err)
		}
		if needResponse {
			responses = append(responses, r)
		}
	}
	if !needResponse {
		return nil, nil
	}
	// As in etcd, only the outermost transaction reports a revision.
	return &pb.TxnResponse{
		Header: &pb.ResponseHeader{}, Succeeded: succeeded, Responses: responses,
	}, nil
}

// operation executes one operation of a transaction. Its response is valid only if needResponse is
// set and there is no error.
func (a *applier) operation(
	op *pb.RequestOp, path *[]bool, needResponse bool,
) (*pb.ResponseOp, error) {
	switch r := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		resp, err := a.read(r.RequestRange, needResponse)
		if resp == nil { // a failure, or a response that is not needed or is omitted
			return nil, err
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: resp}}, nil
	case *pb.RequestOp_RequestPut:
		resp, err := a.put(r.RequestPut, needResponse)
		if !needResponse {
			return nil, err
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: resp}}, err
	case *pb.RequestOp_RequestDeleteRange:
		resp, err := a.deleteRange(r.RequestDeleteRange, needResponse)
		return &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: resp},
		}, err
	case *pb.RequestOp_RequestTxn:
		resp, err := a.run(r.RequestTxn, path, needResponse)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: resp}}, err
	}
	return nil, ErrInvalidRequest
}

// loggedRange executes a range that is a command of its own, which occurs only in etcd's log.
func (a *applier) loggedRange(r *pb.RangeRequest, needResponse bool) (*pb.RangeResponse, error) {
	if err := a.CheckRevision(r.Revision); err != nil {
		return nil, err
	}
	return a.read(r, needResponse)
}

// read executes a range that has passed its checks. It returns nil if no response is built.
func (a *applier) read(r *pb.RangeRequest, needResponse bool) (*pb.RangeResponse, error) {
	if !needResponse || a.omitted {
		return nil, nil // a range changes nothing, and may be as large as the database
	}
	res, err := a.RangeWithin(r, a.responseMemory())
	if err != nil {
		// A result above the budget only omits the response. Any other error remains.
		remainingErr := a.omitIfTooLarge(err)
		return nil, fatal(remainingErr)
	}
	return rangeResponse(res), nil
}
