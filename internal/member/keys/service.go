package keys

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica"
)

// ErrStreamSorted is returned for a RangeStream that is not in ascending key order.
var ErrStreamSorted = errors.New("a range stream supports only ascending key order")

// Store is the part of store.Store that this package uses.
type Store interface {
	History
	AwaitPruning(ctx context.Context) error
	Children(b mvcc.ListRequest) (*mvcc.Listing, error)
	DeleteCost(deletes []*pb.DeleteRangeRequest, maxBytes int64) (mvcc.DeleteCost, error)
	Deleted(q mvcc.DeletedRequest) (mvcc.DeletedPage, error)
	Failure() error
	KeyHistory(q mvcc.HistoryRequest) (_ []mvcc.KeyChange, _ bool, err error)
	Quotas() []store.Quota
	Sizes(ctx context.Context, q mvcc.SizesRequest) (*mvcc.Sizes, error)
}

// Service reads and writes keys. Its methods are safe for concurrent use.
type Service struct {
	Local    *local.Member
	Auth     *request.Guard
	Requests *request.Pipeline
	Store    Store
	// Archive is nil if the member has none.
	Archive Archive
	// Retention returns what becomes of the values that are deleted now.
	Retention func() Retention
}

// Range reads keys. The read is linearizable unless req.Serializable is set.
func (s *Service) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	return request.Call[*pb.RangeResponse](ctx, s.Requests, req)
}

// RangeStream is like Range, but sends the keys in chunks, all at the same revision. It supports
// only ascending key order. send must copy the values that it retains.
func (s *Service) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) error {
	if err := command.Check(req); err != nil {
		return err
	}
	if !isInKeyOrder(req) {
		return ErrStreamSorted
	}
	return s.Requests.Stream(ctx, req, send)
}

func isInKeyOrder(req *pb.RangeRequest) bool {
	return req.SortOrder == pb.RangeRequest_NONE ||
		(req.SortTarget == pb.RangeRequest_KEY && req.SortOrder == pb.RangeRequest_ASCEND)
}

// Put writes a key.
func (s *Service) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	return request.Call[*pb.PutResponse](ctx, s.Requests, req)
}

// DeleteRange deletes keys.
func (s *Service) DeleteRange(
	ctx context.Context, req *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	return request.Call[*pb.DeleteRangeResponse](ctx, s.Requests, req)
}

// Txn executes a transaction. A read-only transaction is not proposed to Raft.
func (s *Service) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	return request.Call[*pb.TxnResponse](ctx, s.Requests, req)
}

// DryRun predicts whether the member would accept the next transaction of a series.
func (s *Service) DryRun(
	ctx context.Context, req *keyspb.DryRunRequest,
) (*keyspb.DryRunResponse, error) {
	return s.Requests.DryRun(ctx, req)
}

// Compact discards the history before req.Revision. The revisions are removed in the background. If
// req.Physical is set, it waits until this member has removed them, as etcd does.
func (s *Service) Compact(
	ctx context.Context, req *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	resp, err := request.Call[*pb.CompactionResponse](ctx, s.Requests, req)
	if err != nil || !req.Physical {
		return resp, err
	}
	if err := s.Store.AwaitPruning(ctx); err != nil {
		return nil, fmt.Errorf("%w: the history is compacted, but its removal is still in "+
			"progress: %w", replica.ErrUnknown, err)
	}
	return resp, nil
}

// CompactRevision returns the oldest readable revision, or a value <= 0 if nothing has been
// compacted.
func (s *Service) CompactRevision() int64 { return s.Store.CompactRevision() }
