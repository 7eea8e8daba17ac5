package etcd

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/kv/lockqueue"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// defaultLeaseTTL is the TTL in seconds of the lease granted for a request that has none, as in
	// etcd. That lease is not kept alive.
	defaultLeaseTTL = 60
	// leaveTimeout limits how long a failed request's response waits for its cleanup.
	leaveTimeout = 5 * time.Second
)

// leaseOf returns lease, or grants a new lease if it is 0.
func leaseOf(ctx context.Context, m *Member, lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	resp, err := m.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: defaultLeaseTTL})
	if err != nil {
		return 0, err
	}
	return resp.ID, nil
}

// acquire blocks until the lease is first in the named queue; see lockqueue.Waiter.Acquire. If it
// fails, the member deletes the request's key, and any lease that it has granted for the request.
//
// A lock that was granted is never withdrawn, even if the response seems lost. The client may have
// found the key by a read or through etcd's concurrency package, and neither leaves a trace.
func acquire(
	ctx context.Context, m *Member, name []byte, lease int64, value []byte, update bool,
) (*lockqueue.Waiter, *pb.ResponseHeader, error) {
	id, err := leaseOf(ctx, m, lease)
	if err != nil {
		return nil, nil, err
	}
	w := lockqueue.New(name, id)
	header, err := w.Acquire(ctx, queueMember{m}, value, update)
	if err = cmp.Or(err, context.Cause(ctx)); err == nil {
		return w, header, nil
	}
	// A response that follows the cleanup lets a shutdown complete it. But a write that has timed
	// out would only delay the error beyond the client's deadline.
	mustWait := w.Created != 0 || ctx.Err() != nil
	done := m.Requests.Cleanup(func(ctx context.Context) error {
		if lease != 0 {
			return w.Leave(ctx, queueMember{m})
		}
		_, err := m.Leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
		if errors.Is(err, store.ErrLeaseNotFound) {
			return nil
		}
		return err
	})
	if mustWait {
		select {
		case <-done:
		case <-time.After(leaveTimeout):
		}
	}
	return nil, nil, err
}

// queueStatus is like concurrencyStatus, and reports lockqueue.ErrLost as lost.
func queueStatus(err, lost error) error {
	if errors.Is(err, lockqueue.ErrLost) {
		err = lost
	}
	return concurrencyStatus(err)
}

// queueMember implements lockqueue.Member.
type queueMember struct{ *Member }

func (m queueMember) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	return m.Keys.Txn(ctx, req)
}

// AwaitDeletion also returns when compaction has discarded the events.
func (m queueMember) AwaitDeletion(ctx context.Context, from int64, keys ...[]byte) error {
	stream := m.Watches.NewWatch(ctx)
	defer stream.Close()
	for _, key := range keys {
		stream.Create(watch.Spec{Key: key, Start: from, NoPut: true})
	}
	return pump(ctx, stream, func(mvcc.Event, int64) (bool, error) { return false, nil })
}

// follow calls visit for each event in a range, in order. It stops when visit returns false or an
// error, or when events have been compacted.
func follow(
	ctx context.Context, m *Member, spec watch.Spec,
	visit func(e mvcc.Event, revision int64) (more bool, err error),
) error {
	stream := m.Watches.NewWatch(ctx)
	defer stream.Close()
	stream.Create(spec)
	return pump(ctx, stream, visit)
}

func pump(
	ctx context.Context, stream *watch.Stream,
	visit func(e mvcc.Event, revision int64) (more bool, err error),
) error {
	grpcserver.Park(ctx)
	for {
		for r := stream.Next(); r != nil; r = stream.Next() {
			switch {
			case r.CompactRevision != 0:
				return nil // the caller reads the keys again
			case r.Canceled:
				return r.Reason
			}
			for _, e := range r.Events() {
				if more, err := visit(e, r.Revision); !more || err != nil {
					return err
				}
			}
		}
		if !wait.On(ctx, stream.Wake()) {
			return context.Cause(ctx)
		}
	}
}
