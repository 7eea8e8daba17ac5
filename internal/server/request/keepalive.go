package request

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/server/lessor"
)

// pendingKeepAlive is a keep-alive in flight.
type pendingKeepAlive struct {
	pipeline *Pipeline
	who      auth.Caller
	resp     *pb.LeaseKeepAliveResponse
	renewing lessor.PendingRenewal
	// err is the result, or ErrSlow. ended is set once Resume has produced the result.
	err   error
	ended bool
}

// start implements operation. It takes the header first, so that the response never has a revision
// at which the lease may already be gone.
func (k *pendingKeepAlive) start() {
	p, id := k.pipeline, k.resp.ID
	k.resp.Header = p.local.FillHeader(nil)
	_, k.err = p.auth.AllowNow(k.who, p.auth.MayRenew(id))
	if k.err != nil && p.auth.Unguarded().Basic {
		k.err = nil
	}
	if k.err == nil {
		if k.renewing = p.cfg.Lessor.Begin(lease.ID(id)); k.renewing.Done() == nil {
			k.err = ErrSlow
		}
	}
}

// Done implements Pending.
func (k *pendingKeepAlive) Done() <-chan struct{} {
	if k.err != nil || k.ended {
		return closed
	}
	return k.renewing.Done()
}

// Finish implements Pending.
func (k *pendingKeepAlive) Finish(cause error) (proto.Message, error) {
	if !k.ended && k.err == nil {
		var ok bool
		if k.resp.TTL, ok = k.renewing.End(cause); !ok {
			k.err = ErrSlow
		}
	}
	switch {
	case errors.Is(k.err, ErrSlow) && cause != nil:
		return nil, cause
	case k.err != nil:
		return nil, k.err
	}
	return k.resp, nil
}

// Resume implements Pending. It renews the lease on the slow path, which can wait for a
// credential check, a checkpoint or a new leader.
func (k *pendingKeepAlive) Resume(ctx context.Context) {
	k.ended = true
	a := k.pipeline.auth
	if k.err = nil; !k.pipeline.auth.Unguarded().Basic {
		_, k.err = a.AllowCaller(ctx, k.who, a.MayRenew(k.resp.ID))
	}
	if k.err == nil {
		k.resp.TTL, k.err = k.pipeline.cfg.Lessor.Renew(ctx, lease.ID(k.resp.ID))
	}
}
