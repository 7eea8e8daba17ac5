package session

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// kvClient is the subset of client.Client that this package uses.
type kvClient interface {
	keepAliveClient
	LeaseGrant(ctx context.Context, req *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error)
	LeaseRevoke(ctx context.Context, id int64) (*pb.LeaseRevokeResponse, error)
	Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error)
	Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error)
	Watch(ctx context.Context, w client.Watch) error
}

// retrier retries requests until they have a definite outcome.
type retrier struct {
	client  kvClient
	timeout time.Duration // per request
}

// errChanged is returned by an event handler to stop the watch once the awaited change has
// occurred.
var errChanged = errors.New("changed")

// retry calls the idempotent function do until it succeeds or fails with a non-retryable error. If
// ctx is done first, retry returns its cause.
func (a retrier) retry(ctx context.Context, do func(context.Context) error) error {
	for {
		reqCtx, cancel := context.WithTimeout(ctx, a.timeout)
		err := do(reqCtx)
		cancel()
		if err == nil || ctx.Err() == nil && !isRetryable(err) {
			return err
		}
		if !wait.For(ctx, retryDelay) {
			return context.Cause(ctx)
		}
	}
}

// tooManyLeases is part of the error for a grant beyond --max-leases.
const tooManyLeases = "too many leases"

// permanentLimits are parts of the ResourceExhausted errors that last until somebody intervenes: a
// prefix quota or the NOSPACE alarm, a message that exceeds gRPC's limit, and the limit on leases.
// The same code also reports overload, which passes.
var permanentLimits = []string{"database space exceeded", "larger than max", tooManyLeases}

// isRetryable reports whether a retry may succeed.
func isRetryable(err error) bool {
	if errors.Is(err, client.ErrUnknown) || errors.Is(err, client.ErrUnreachable) {
		return true
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded:
		return true
	case codes.ResourceExhausted:
		return !slices.ContainsFunc(permanentLimits,
			func(text string) bool { return strings.Contains(err.Error(), text) })
	}
	return false
}

// waitForChange blocks until the first event that matches req, or until events may have been
// missed.
func (a retrier) waitForChange(ctx context.Context, req *pb.WatchCreateRequest) error {
	return a.watch(ctx, req, func(*pb.WatchResponse) error { return errChanged })
}

// watch calls handle for each response until handle returns an error. It returns nil if that error
// is errChanged, and also if events may have been missed because of compaction or a restore. In
// both cases the caller must read the current state again.
func (a retrier) watch(
	ctx context.Context, req *pb.WatchCreateRequest, handle func(*pb.WatchResponse) error,
) error {
	var handlerErr error                              // never retried
	err := a.retry(ctx, func(context.Context) error { // no per-request timeout
		err := a.client.Watch(ctx, client.Watch{
			Request: req, Observed: req.StartRevision - 1, AnswerTimeout: a.timeout,
			Tell: func(resp *pb.WatchResponse) error {
				handlerErr = handle(resp)
				return handlerErr
			},
		})
		if handlerErr != nil || errors.As(err, new(*client.CompactedError)) ||
			errors.Is(err, client.ErrRolledBack) {
			return nil
		}
		return err
	})
	if handlerErr != nil && !errors.Is(handlerErr, errChanged) {
		return handlerErr
	}
	return err
}

func createdAt(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
	}
}

func getOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func deleteOp(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: key},
	}}
}
