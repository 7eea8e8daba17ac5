package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/internal/server/traffic"
	"github.com/kvorum/kvorum/replica"
)

// Errors for requests that exceed a limit of this member. Such requests are never proposed.
var (
	// ErrRequestTooLarge is returned for a write above MaxRequestBytes.
	ErrRequestTooLarge = errors.New("request is too large")
	// ErrTooManyOps is returned for a transaction with more than MaxTxnOps compares or
	// operations.
	ErrTooManyOps = errors.New("too many operations in transaction")
)

// ErrStreamSorted is returned for a RangeStream that is not in ascending key order.
var ErrStreamSorted = errors.New("a range stream supports only ascending key order")

// slowRead is the quorum wait above which a read counts as slow, as in etcd.
const slowRead = 500 * time.Millisecond

// ErrTimeout is the cause of a context that expired because of the request timeout.
var ErrTimeout = errors.New("request timed out")

// bounded shortens the deadline of ctx slightly, so that the client receives this member's error
// before its own timeout. Deadlines beyond RequestTimeout are left alone, because the replica times
// those requests out.
func (s *Server) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	left := time.Until(deadline)
	if left > s.RequestTimeout() {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, left-min(left/10, 100*time.Millisecond), ErrTimeout)
}

// Range reads keys. The read is linearizable unless req.Serializable is set.
func (s *Server) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	return call[*pb.RangeResponse](ctx, s, req)
}

// RangeStream is like Range, but sends the keys in chunks, all at the same revision. It supports
// only ascending key order. send must copy the values that it retains.
func (s *Server) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) (err error) {
	if err := command.Check(req); err != nil {
		return err
	}
	if req.SortOrder != pb.RangeRequest_NONE &&
		(req.SortTarget != pb.RangeRequest_KEY || req.SortOrder != pb.RangeRequest_ASCEND) {
		return ErrStreamSorted
	}
	var sent traffic.Size
	scan, err := s.trackScan(ctx, req)
	defer func() { scan.count(nil, &sent, err) }()
	if err != nil {
		return err
	}
	if err := s.readBarrier(ctx, req.Serializable); err != nil {
		return err
	}
	access, check := s.authorizer.NewStreamAccess(ctx), s.authorizer.MayExecute(req)
	if err := s.audit.AllowRead(ctx, "RangeStream", req.Key, req.RangeEnd, func() error {
		return access.Allow(check)
	}); err != nil {
		return err
	}
	return s.store.RangeStream(ctx, req, func(resp *pb.RangeStreamResponse) error {
		if r := resp.GetRangeResponse(); r.GetHeader() != nil {
			r.Header = s.header(r.Header)
		}
		if err := access.Recheck(check); err != nil {
			return err
		}
		sent.Add(traffic.OfResponse(resp.GetRangeResponse()))
		scan.Yield()
		return send(resp)
	})
}

// Children lists the direct children of a prefix. The caller must be allowed to read the whole
// prefix. If stale is set, the read needs no quorum and may return stale data.
func (s *Server) Children(ctx context.Context, b mvcc.ListRequest, stale bool) (*mvcc.Listing,
	error) {
	scan, err := s.trackScan(ctx, nil)
	defer scan.endScan()
	if err != nil {
		return nil, err
	}
	access, err := s.browse(ctx, b.Prefix, true, stale)
	if err != nil {
		return nil, err
	}
	level, err := s.store.Children(b)
	if err != nil {
		return nil, err
	}
	return level, access.Validate()
}

// Revision returns this member's current revision.
func (s *Server) Revision() int64 { return s.store.Revision() }

// CompactRevision returns the oldest readable revision, or a value <= 0 if nothing has been
// compacted.
func (s *Server) CompactRevision() int64 { return s.store.CompactRevision() }

// Since compares the keys under a prefix with their state at an earlier revision. The caller must
// be allowed to read the whole prefix.
func (s *Server) Since(ctx context.Context, q mvcc.DiffRequest, stale bool) (*mvcc.Diff, error) {
	scan, err := s.trackScan(ctx, nil)
	defer scan.endScan()
	if err != nil {
		return nil, err
	}
	access, err := s.browse(ctx, q.Prefix, true, stale)
	if err != nil {
		return nil, err
	}
	past, err := s.store.Since(ctx, q)
	if err != nil {
		return nil, err
	}
	return past, access.Validate()
}

// browse waits for the read barrier and checks that the caller may read the key or prefix.
func (s *Server) browse(
	ctx context.Context, key string, prefix, stale bool,
) (access.Access, error) {
	if err := s.readBarrier(ctx, stale); err != nil {
		return access.Access{}, err
	}
	req := &pb.RangeRequest{Key: []byte(key)}
	if prefix {
		req.Key, req.RangeEnd = mvcc.PrefixRange(key)
	}
	var allowed access.Access
	err := s.audit.AllowRead(ctx, "Browse", req.Key, req.RangeEnd, func() (err error) {
		allowed, err = s.authorizer.AllowCaller(ctx, auth.CallerFrom(ctx),
			s.authorizer.MayExecute(req))
		return err
	})
	return allowed, err
}

// barrier waits until a local read is linearizable. It does nothing if serializable is set.
func (s *Server) barrier(ctx context.Context, serializable bool) error {
	if serializable {
		return nil
	}
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	began := time.Now()
	_, err := s.member.Read(ctx)
	s.countRead(began, err)
	return err
}

// countRead updates the counters for a linearizable read that started waiting at began.
func (s *Server) countRead(began time.Time, err error) {
	if time.Since(began) > slowRead {
		s.counts.slowReads.Add(1)
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		s.counts.failedReads.Add(1)
	}
}

// Put writes a key.
func (s *Server) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	return call[*pb.PutResponse](ctx, s, req)
}

// DeleteRange deletes keys.
func (s *Server) DeleteRange(
	ctx context.Context, req *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	return call[*pb.DeleteRangeResponse](ctx, s, req)
}

// Compact discards the history before req.Revision. The revisions are removed in the background. If
// req.Physical is set, it waits until this member has removed them, as etcd does.
func (s *Server) Compact(
	ctx context.Context, req *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	resp, err := call[*pb.CompactionResponse](ctx, s, req)
	if err != nil || !req.Physical {
		return resp, err
	}
	if err := s.store.AwaitPruning(ctx); err != nil {
		return nil, fmt.Errorf("%w: the history is compacted, but its removal is still in "+
			"progress: %w", replica.ErrUnknown, err)
	}
	return resp, nil
}

// Txn executes a transaction. A read-only transaction is not proposed to Raft.
func (s *Server) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	return call[*pb.TxnResponse](ctx, s, req)
}

// checkOps enforces etcd's limit on transaction size: the longest of the three lists counts, and
// the remainder of the limit applies to each nested transaction.
func checkOps(req *pb.TxnRequest, maxOps int) error {
	n := max(len(req.Compare), len(req.Success), len(req.Failure))
	if n > maxOps {
		return fmt.Errorf("%w: got %d, the limit is %d", ErrTooManyOps, n, maxOps)
	}
	for _, list := range [][]*pb.RequestOp{req.Success, req.Failure} {
		for _, op := range list {
			if inner := op.GetRequestTxn(); inner != nil {
				if err := checkOps(inner, maxOps-n); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// allSerializable reports whether a read-only transaction consists only of serializable ranges.
func allSerializable(req *pb.TxnRequest) bool {
	if len(req.Compare) > 0 {
		return false
	}
	for _, op := range append(req.Success[:len(req.Success):len(req.Success)], req.Failure...) {
		if r := op.GetRequestRange(); r == nil || !r.Serializable {
			return false
		}
	}
	return true
}

// header fills in the cluster ID, member ID and term. If h is nil, it returns a new header with the
// current revision.
func (s *Server) header(h *pb.ResponseHeader) *pb.ResponseHeader {
	if h == nil {
		h = &pb.ResponseHeader{Revision: s.store.Revision()}
	}
	h.ClusterId, h.MemberId = s.cluster, uint64(s.id)
	h.RaftTerm = uint64(s.member.Leadership().Term)
	return h
}
