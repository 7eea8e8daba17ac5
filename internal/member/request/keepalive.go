package request

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/lessor"
)

// keepAliveState is the stage that a keep-alive has reached.
type keepAliveState uint8

const (
	// keepAliveBlocked means that the renewal needs Resume, because it may wait.
	keepAliveBlocked keepAliveState = iota
	// keepAliveRenewing means that the lessor has begun the renewal.
	keepAliveRenewing
	// keepAliveEnded means that the response or the error is final.
	keepAliveEnded
)

// pendingKeepAlive is a keep-alive in flight.
type pendingKeepAlive struct {
	pipeline *Pipeline
	who      auth.Caller
	resp     *pb.LeaseKeepAliveResponse

	state    keepAliveState
	renewing lessor.PendingRenewal // valid in keepAliveRenewing
	err      error                 // valid in keepAliveEnded
}

// start implements operation. It takes the header first, so that the response never has a revision
// at which the lease may already be gone.
func (k *pendingKeepAlive) start() {
	p, id := k.pipeline, k.resp.ID
	k.resp.Header = p.local.FillHeader(nil)
	_, err := p.auth.AllowNow(k.who, p.auth.MayRenew(id))
	switch {
	case err == nil, p.auth.Unguarded().Basic:
		k.beginRenewal()
	case errors.Is(err, access.ErrWouldBlock):
		k.state = keepAliveBlocked // the credentials take time to check
	default:
		k.state, k.err = keepAliveEnded, err
	}
}

func (k *pendingKeepAlive) beginRenewal() {
	k.renewing = k.pipeline.cfg.Lessor.Begin(lease.ID(k.resp.ID))
	k.state = keepAliveRenewing
	if k.renewing.Done() == nil {
		k.state = keepAliveBlocked // the lessor cannot renew the lease without waiting
	}
}

// Done implements Pending.
func (k *pendingKeepAlive) Done() <-chan struct{} {
	if k.state != keepAliveRenewing {
		return closed
	}
	return k.renewing.Done()
}

// Finish implements Pending.
func (k *pendingKeepAlive) Finish(cause error) (proto.Message, Progress, error) {
	if k.state == keepAliveRenewing {
		k.endRenewal(cause)
	}
	switch {
	case k.state == keepAliveBlocked && cause != nil:
		return nil, Finished, cause
	case k.state == keepAliveBlocked:
		return nil, NeedsResume, nil
	case k.err != nil:
		return nil, Finished, k.err
	}
	return k.resp, Finished, nil
}

func (k *pendingKeepAlive) endRenewal(cause error) {
	ttl, ok := k.renewing.End(cause)
	if !ok {
		k.state = keepAliveBlocked // unlike a write, a renewal is always safe to repeat
		return
	}
	k.state, k.resp.TTL = keepAliveEnded, ttl
}

// Resume implements Pending.
func (k *pendingKeepAlive) Resume(ctx context.Context) {
	if k.state != keepAliveBlocked {
		return
	}
	k.resp.TTL, k.err = k.renewBlocking(ctx)
	k.state = keepAliveEnded
}

// renewBlocking renews the lease on the slow path, which can wait for a credential check, a
// checkpoint or a new leader.
func (k *pendingKeepAlive) renewBlocking(ctx context.Context) (ttl int64, err error) {
	p, id := k.pipeline, k.resp.ID
	if !p.auth.Unguarded().Basic {
		if _, err := p.auth.AllowCaller(ctx, k.who, p.auth.MayRenew(id)); err != nil {
			return 0, err
		}
	}
	return p.cfg.Lessor.Renew(ctx, lease.ID(id))
}
