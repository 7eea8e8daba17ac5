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

const (
	// rangeStreamChunkBytes is the target size of one RangeStream message. grpc-go clears a buffer
	// of 1 MiB for every received message above 32 KiB, so larger messages save the client time.
	// With one more pod, a message still fits into the write buffer of the gRPC server.
	rangeStreamChunkBytes = 224 << 10
	// maxHashes limits the number of concurrent HashAt calls, because each reads the whole
	// database.
	maxHashes = 2
)

// keyReader reads keys, their history and their statistics. It is safe for concurrent use.
type keyReader struct {
	db      *database
	hashing chan struct{} // semaphore for HashAt
}

// Range reads keys as of this member's applied index. Only the revision is set in the response
// header.
func (r *keyReader) Range(
	ctx context.Context, req *pb.RangeRequest,
) (_ *pb.RangeResponse, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer r.db.endRead(g, &err)
	// Drop any earlier reservation: a request holds one result at a time.
	budget.FromContext(ctx).Release()
	res, err := g.state.Range(ctx, req)
	if err != nil {
		return nil, err
	}
	return rangeResponse(res), nil
}

// RangeInMemory is a fast path of Range for reading one key at the latest revision without disk
// access. It returns nil if the request does not qualify.
func (r *keyReader) RangeInMemory(req *pb.RangeRequest) *pb.RangeResponse {
	g, err := r.db.acquireDatabase()
	if err != nil {
		return nil
	}
	defer r.db.release(g)
	if res := g.state.RangeInMemory(req); res != nil && g.damage.failed() == nil {
		return rangeResponse(res)
	}
	return nil
}

// RangeStream is like Range, but sends the keys in chunks, all from the same revision. Only the
// last chunk has Header, Count and More set. send must copy the values that it retains.
func (r *keyReader) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) (err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return err
	}
	defer r.db.endRead(g, &err)
	return g.state.Stream(ctx, req, rangeStreamChunkBytes,
		func(chunk *mvcc.Result, last bool) error {
			if err := g.damage.failed(); err != nil {
				return err
			}
			resp := &pb.RangeResponse{Kvs: chunk.KVs}
			if last {
				resp = rangeResponse(chunk)
			}
			return send(&pb.RangeStreamResponse{RangeResponse: resp})
		})
}

// Children lists the immediate children of a key prefix; see mvcc.State.Children.
func (r *keyReader) Children(b mvcc.ListRequest) (_ *mvcc.Listing, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer r.db.endRead(g, &err)
	return g.state.Children(b)
}

// KeyHistory returns the retained changes of a key; see mvcc.State.KeyHistory.
func (r *keyReader) KeyHistory(q mvcc.HistoryRequest) (_ []mvcc.KeyChange, _ bool, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, false, err
	}
	defer r.db.endRead(g, &err)
	return g.state.KeyHistory(q)
}

// Since compares keys with their values at an earlier revision; see mvcc.State.Since.
func (r *keyReader) Since(ctx context.Context, q mvcc.DiffRequest) (_ *mvcc.Diff, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer r.db.endRead(g, &err)
	return g.state.Since(ctx, q)
}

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
	for {
		budget.FromContext(ctx).Release()
		v := &revisionView{ctx: ctx, state: g.state, revision: g.state.Revision()}
		resp, err := v.txn(req)
		if errors.Is(err, errCompactedDuringRead) {
			continue
		}
		return resp, err
	}
}

// errCompactedDuringRead means that the revision of a read-only transaction was compacted while the
// transaction ran. ReadTxn then retries.
var errCompactedDuringRead = errors.New("revision was compacted during the read")

// revisionView reads the keys at a fixed revision.
type revisionView struct {
	ctx      context.Context
	state    *mvcc.State
	revision int64
}

// Each implements view. Values read by a compare are not part of the response, so they are not
// charged to the memory budget.
func (v *revisionView) Each(req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool) error {
	req.Revision = v.revision
	var err error
	if len(req.RangeEnd) > 0 {
		err = v.state.Each(v.ctx, req, visit)
	} else if res, failed := v.state.Range(budget.NewContext(v.ctx, nil), req); failed != nil {
		err = failed
	} else if len(res.KVs) > 0 {
		visit(res.KVs[0])
	}
	if errors.Is(err, ErrCompacted) {
		return errCompactedDuringRead
	}
	return err
}

// reserve reserves memory for all range operations selected by path, before the first one runs.
func (v *revisionView) reserve(req *pb.TxnRequest, path []bool) error {
	memory := budget.FromContext(v.ctx)
	if memory == nil {
		return nil
	}
	var size int64
	_, err := walk(req, path, func(op *pb.RequestOp) error {
		if size += v.state.RangeBytes(op.GetRequestRange(), memory.Max()); size > memory.Max() {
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

func (v *revisionView) Range(req *pb.RangeRequest) (*mvcc.Result, error) {
	requested := req.Revision
	switch {
	case requested > v.revision:
		return nil, ErrFutureRev
	case requested <= 0:
		at := proto.Clone(req).(*pb.RangeRequest)
		at.Revision = v.revision
		res, err := v.state.Range(v.ctx, at)
		if errors.Is(err, ErrCompacted) {
			err = errCompactedDuringRead
		}
		if res != nil {
			res.Revision = v.revision
		}
		return res, err
	}
	res, err := v.state.Range(v.ctx, req)
	if res != nil {
		res.Revision = v.revision
	}
	return res, err
}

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
	resp.Header.Revision = v.revision
	return resp, nil
}

func (v *revisionView) run(req *pb.TxnRequest, path *[]bool) (*pb.TxnResponse, error) {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: (*path)[0]}
	*path = (*path)[1:]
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

// Changes lists the changes of a range of keys; see mvcc.State.Changes.
func (r *keyReader) Changes(
	of mvcc.Selection, from, to int64, limit int,
) (_ []mvcc.Revision, next int64, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, 0, err
	}
	defer r.db.endRead(g, &err)
	return g.state.Changes(of, from, to, limit)
}

// Events reads the events of changes; see mvcc.State.Events.
func (r *keyReader) Events(
	changes []mvcc.Revision, maxBytes int,
) (_ []mvcc.Event, n int, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, 0, err
	}
	defer r.db.endRead(g, &err)
	return g.state.Events(changes, maxBytes)
}

// Previous returns the key-value pair at the given revision, or nil if the key did not exist then.
func (r *keyReader) Previous(key []byte, revision int64) (_ *mvccpb.KeyValue, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer r.db.endRead(g, &err)
	return g.state.Previous(key, revision)
}

// Revision returns the latest revision.
func (r *keyReader) Revision() int64 {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.Revision()
}

// CompactRevision returns the compaction revision, or -1 before the first compaction.
func (r *keyReader) CompactRevision() int64 {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.CompactRevision()
}

// LogicalBytes returns the total size of all readable revisions. It is the same on every member at
// the same index.
func (r *keyReader) LogicalBytes() int64 {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.LogicalBytes()
}

// Keys returns the number of existing keys.
func (r *keyReader) Keys() int {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.Keys()
}

// Counts returns the operation counters. They restart from zero when a snapshot is installed.
func (r *keyReader) Counts() mvcc.Counts {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.Counts()
}

// Hash returns the rolling hash of all changes. It is equal on all members at the same index
// (invariant R30).
func (r *keyReader) Hash() uint64 {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.Hash()
}

// HashAt returns the checksum of the revisions up to rev, or up to the latest revision if rev is 0;
// see mvcc.State.HashAt. It does not block writes. At most maxHashes calls run at a time, and
// further calls wait.
func (r *keyReader) HashAt(
	ctx context.Context, rev int64, of mvcc.HashScope,
) (_ mvcc.KeysHash, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return mvcc.KeysHash{}, err
	}
	defer r.db.endRead(g, &err)
	select {
	case r.hashing <- struct{}{}:
		defer func() { <-r.hashing }()
	case <-ctx.Done():
		return mvcc.KeysHash{}, context.Cause(ctx)
	}
	return g.state.HashAt(ctx, rev, of)
}

// Deleted finds recently deleted keys; see mvcc.State.Deleted.
func (r *keyReader) Deleted(q mvcc.DeletedRequest) (_ mvcc.DeletedKeys, err error) {
	g, err := r.db.acquireOpen()
	if err != nil {
		return mvcc.DeletedKeys{}, err
	}
	defer r.db.endRead(g, &err)
	return g.state.Deleted(q)
}

// SmallRangeBytes calls mvcc.State.SmallRangeBytes.
func (r *keyReader) SmallRangeBytes(key, end []byte, maxBytes int64) (size int64, ok bool) {
	g, err := r.db.acquireDatabase()
	if err != nil {
		return 0, false
	}
	defer r.db.release(g)
	return g.state.SmallRangeBytes(key, end, maxBytes)
}

// SampleHistory samples the revisions that a compaction could discard; see mvcc.State.
func (r *keyReader) SampleHistory(n int) (keys []string, bytesEach int64, err error) {
	g, err := r.db.acquireDatabase()
	if err != nil {
		return nil, 0, err
	}
	defer r.db.endRead(g, &err)
	return g.state.SampleHistory(n)
}

// HistoryBytes returns the logical size of the revisions that a compaction can discard.
func (r *keyReader) HistoryBytes() int64 {
	g := r.db.generation()
	defer r.db.release(g)
	return g.state.HistoryBytes()
}

// RevisionKeeping returns the lowest revision whose compaction leaves at most keepBytes of history,
// or 0 if no compaction would discard anything.
func (r *keyReader) RevisionKeeping(keepBytes int64) (int64, error) {
	g, err := r.db.acquireDatabase()
	if err != nil {
		return 0, err
	}
	defer r.db.release(g)
	return g.state.RevisionKeeping(keepBytes)
}
