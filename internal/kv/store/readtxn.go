package store

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// ReadTxn executes a read-only transaction. All of its operations see the same revision.
func (r *keyReader) ReadTxn(
	ctx context.Context, req *pb.TxnRequest,
) (_ *pb.TxnResponse, err error) {
	if !command.IsReadOnly(req) {
		return nil, fmt.Errorf("%w: transaction is not read-only", ErrInvalidRequest)
	}
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer r.db.endRead(g, &err)
	// The reads hold no lock in between, so a compaction can overtake them. The client has asked
	// for the latest revision and must not get ErrCompacted, so they start again at a newer one.
	// Each retry needs another compaction, and the retries end with ctx.
	for {
		budget.FromContext(ctx).Release() // the reservation of the previous attempt
		v := &revisionView{ctx: ctx, state: g.state, revision: g.state.Revision()}
		resp, attemptErr := v.txn(req)
		if !errors.Is(attemptErr, errCompactedDuringRead) {
			return resp, attemptErr
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// errCompactedDuringRead means that the revision of a read-only transaction was compacted while the
// transaction ran. ReadTxn then retries.
var errCompactedDuringRead = errors.New("revision was compacted during the read")

// revisionView reads the keys at a fixed revision, for one attempt of a read-only transaction.
type revisionView struct {
	ctx      context.Context // of the request; has its memory reservation
	state    *mvcc.State
	revision int64 // the latest one when the attempt began
}

// Each implements view. A compare of a key range uses the request's memory reservation, until
// reserve releases it. A compare of a single key reads at most one value, and reserves nothing.
func (v *revisionView) Each(req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool) error {
	req.Revision = v.revision // compare has built req for this call
	if len(req.RangeEnd) > 0 {
		return retryIfCompacted(v.state.Each(v.ctx, req, visit))
	}
	res, err := v.state.Range(budget.NewContext(v.ctx, nil), req)
	if err != nil {
		return retryIfCompacted(err)
	}
	if len(res.KVs) > 0 {
		visit(res.KVs[0])
	}
	return nil
}

// retryIfCompacted converts the error of a read at the revision of a revisionView.
func retryIfCompacted(err error) error {
	if errors.Is(err, ErrCompacted) {
		return errCompactedDuringRead
	}
	return err
}

// reserve reserves memory for all range operations selected by path, before the first one runs. A
// request that already holds much memory may not wait for more, and would fail instead.
func (v *revisionView) reserve(req *pb.TxnRequest, path []bool) error {
	memory := budget.FromContext(v.ctx)
	if memory == nil {
		return nil
	}
	var size int64
	_, err := walk(req, path, func(op *pb.RequestOp) error {
		size += v.state.RangeBytes(op.GetRequestRange(), memory.Max())
		if size > memory.Max() {
			return budget.ErrTooLarge
		}
		return context.Cause(v.ctx)
	})
	if err != nil {
		return err
	}
	memory.Release() // release the memory used by the compares
	return memory.Reserve(v.ctx, size)
}

// Range executes one range of the transaction. The result's header has the view's revision.
func (v *revisionView) Range(req *pb.RangeRequest) (*mvcc.Result, error) {
	res, err := v.read(req)
	if err != nil {
		return nil, err
	}
	res.Revision = v.revision
	return res, nil
}

// read reads a range at the revision that req names, or at the view's if it names none.
func (v *revisionView) read(req *pb.RangeRequest) (*mvcc.Result, error) {
	switch {
	case req.Revision > v.revision:
		// The store may have reached it by now, but the transaction's other reads have not.
		return nil, ErrFutureRev
	case req.Revision > 0:
		// The client has chosen this revision, so ErrCompacted is its result.
		return v.state.Range(v.ctx, req)
	}
	pinned := proto.Clone(req).(*pb.RangeRequest) // the next attempt needs the original
	pinned.Revision = v.revision
	res, err := v.state.Range(v.ctx, pinned)
	return res, retryIfCompacted(err)
}

// txn is the read-only counterpart of applier.txn.
func (v *revisionView) txn(req *pb.TxnRequest) (*pb.TxnResponse, error) {
	path, err := selectBranches(v, req, nil)
	if err != nil {
		return nil, err
	}
	if err := v.reserve(req, path); err != nil {
		return nil, err
	}
	resp, err := v.run(req, &path)
	if err != nil {
		return nil, err
	}
	if err := checkConsumed(path); err != nil {
		return nil, err
	}
	resp.Header.Revision = v.revision
	return resp, nil
}

// run executes the ranges in the branches selected by path, and consumes the elements of path that
// it uses.
func (v *revisionView) run(req *pb.TxnRequest, path *[]bool) (*pb.TxnResponse, error) {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: takeBranch(path)}
	for _, op := range branch(req, resp.Succeeded) {
		if txn := op.GetRequestTxn(); txn != nil {
			inner, err := v.run(txn, path)
			if err != nil {
				return nil, err
			}
			resp.Responses = append(resp.Responses, &pb.ResponseOp{
				Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: inner},
			})
			continue
		}
		res, err := v.Range(op.GetRequestRange())
		if err != nil {
			return nil, err
		}
		resp.Responses = append(resp.Responses, &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(res)},
		})
	}
	return resp, nil
}
