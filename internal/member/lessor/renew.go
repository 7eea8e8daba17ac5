package lessor

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// endRenewal calls Tracker.EndRenewal and counts the renewal.
func (l *Lessor) endRenewal(r Renewal, readIndex group.Index) (ttl int64, ok bool) {
	if ttl, ok = l.tracker.EndRenewal(r, readIndex); ttl > 0 {
		l.renewed.Add(1)
	}
	return ttl, ok
}

// readIndex waits for a read index. If applied is set, it also waits until this member has applied
// that index, and returns 0.
func (l *Lessor) readIndex(ctx context.Context, applied bool) (group.Index, error) {
	if applied {
		return 0, l.member.CatchUp(ctx)
	}
	r, err := l.member.BeginReadIndex()
	if err != nil {
		return l.readIndex(ctx, true)
	}
	select {
	case <-r.Done():
		if index, err := r.Result(); !errors.Is(err, engine.ErrReplaced) {
			return index, err
		}
		return l.readIndex(ctx, true)
	case <-ctx.Done():
		return 0, r.Abandon(context.Cause(ctx))
	}
}

// PendingRenewal is a keep-alive in flight. On the leader, it waits for the leadership check in the
// reading field. On a follower, it waits for the batch that is forwarded to the leader. If neither
// field is set, the caller must fall back to Lessor.Renew. It is not safe for concurrent use.
type PendingRenewal struct {
	lessor  *Lessor
	local   Renewal
	reading *replica.Reading
	batch   *renewalBatch
	index   int
}

// Begin starts renewing a lease without blocking, either locally on the leader or in the next batch
// to the leader.
func (l *Lessor) Begin(id lease.ID) PendingRenewal {
	r := PendingRenewal{lessor: l}
	switch l.member.Leadership().Leader {
	case 0:
	case l.member.ID():
		if r.local = l.tracker.BeginRenewal(id); !r.local.Blocked() {
			r.reading, _ = l.member.BeginReadIndex() // nil on error
		}
	default:
		r.batch, r.index = l.renewals.enqueue(int64(id))
	}
	return r
}

// Done returns a channel that is closed once End can return the result without blocking. It returns
// nil if the caller must fall back to Lessor.Renew.
func (r *PendingRenewal) Done() <-chan struct{} {
	switch {
	case r.reading != nil:
		return r.reading.Done()
	case r.batch != nil:
		return r.batch.done
	}
	return nil
}

// End returns the renewed TTL, or 0 if the lease does not exist. If ok is false, the caller must
// use Renew. A non-nil cause abandons the keep-alive.
func (r *PendingRenewal) End(cause error) (ttl int64, ok bool) {
	switch {
	case r.reading != nil && cause != nil:
		r.reading.GiveUp()
		return 0, false
	case r.reading != nil:
		index, err := r.reading.Result()
		if err != nil {
			return 0, false
		}
		return r.lessor.endRenewal(r.local, index)
	case r.batch == nil || cause != nil:
		return 0, false
	}
	ttl, err := r.batch.ttl(r.index)
	return ttl, err == nil
}

// Renew renews a lease and returns its TTL, or 0 if the lease does not exist.
func (l *Lessor) Renew(ctx context.Context, id lease.ID) (ttl int64, err error) {
	resp, err := atLeader(ctx, l, &pb.LeaseKeepAliveRequest{ID: int64(id)}, l.KeepAlive,
		l.forwardRenewal)
	return resp.GetTTL(), err
}

// forwardRenewal forwards a keep-alive to the leader, in a batch if possible and otherwise
// individually.
func (l *Lessor) forwardRenewal(
	ctx context.Context, leader group.MemberID, req *pb.LeaseKeepAliveRequest,
) (*pb.LeaseKeepAliveResponse, error) {
	b, index := l.renewals.enqueue(req.ID)
	if b == nil {
		return nil, replica.ErrStopped
	}
	if !wait.On(ctx, b.done) {
		return nil, context.Cause(ctx)
	}
	ttl, err := b.ttl(index)
	if errors.Is(err, errRenewIndividually) {
		resp := &pb.LeaseKeepAliveResponse{}
		return resp, l.callLeader(ctx, leader, "KeepAlive", req, resp)
	}
	return &pb.LeaseKeepAliveResponse{ID: req.ID, TTL: ttl}, err
}
