package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// stagingLeases manages the leases under which a session creates its keys; see enqueue.go.
//
// One call at a time uses a lease. It then either puts the lease back or retires it. The leases are
// never renewed, so one that cannot be revoked expires within the session's TTL.
type stagingLeases struct {
	retrier
	owner  int64 // the session's lease
	ttl    time.Duration
	grants atomic.Int64

	mu sync.Mutex
	// idle holds leases that have no key and no request in flight. It is used as a stack.
	idle []stagingLease
	// retired holds the IDs of leases whose revocation is not confirmed yet.
	retired map[int64]bool
}

type stagingLease struct {
	id        int64
	requested time.Time
}

// errLeaseLimit is returned when the cluster's --max-leases does not allow another lease.
var errLeaseLimit = errors.New(tooManyLeases)

// isStagingLease reports whether id is a staging lease of the session whose lease is owner. Their
// IDs differ only in the upper half, so that an observer can derive the owner from the key alone.
func isStagingLease(id, owner int64) bool {
	return id != 0 && id != owner && uint32(id) == uint32(owner)
}

// take returns an idle lease, or grants a new one.
func (p *stagingLeases) take(ctx context.Context) (stagingLease, error) {
	lease, ok := p.takeIdle()
	if ok {
		return lease, nil
	}
	err := p.retry(ctx, func(ctx context.Context) error {
		// Each attempt has its own ID. Otherwise a delayed grant could revive a revoked lease.
		number := p.grants.Add(1)%math.MaxInt32 + 1
		lease.requested = time.Now()
		resp, err := p.client.LeaseGrant(ctx, &pb.LeaseGrantRequest{
			ID: p.owner ^ (number << 32), TTL: int64(p.ttl / time.Second),
		})
		lease.id = resp.GetID()
		return err
	})
	if err != nil && strings.Contains(err.Error(), tooManyLeases) {
		return lease, errLeaseLimit
	}
	return lease, err
}

// takeIdle skips the leases that could expire during the call, and leaves them to expire.
func (p *stagingLeases) takeIdle() (_ stagingLease, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		last := len(p.idle) - 1
		lease := p.idle[last]
		p.idle = p.idle[:last]
		if time.Since(lease.requested) < p.ttl/2 {
			return lease, true
		}
	}
	return stagingLease{}, false
}

// putBack makes a lease available to the next call.
func (p *stagingLeases) putBack(lease stagingLease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, lease)
}

// retire adds a lease to those that revokeRetired revokes.
func (p *stagingLeases) retire(lease stagingLease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired[lease.id] = true
}

// retireIdle retires every idle lease.
func (p *stagingLeases) retireIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, lease := range p.idle {
		p.retired[lease.id] = true
	}
	p.idle = nil
}

// revokeRetired revokes the retired leases. If ctx is done first, the rest remain retired.
func (p *stagingLeases) revokeRetired(ctx context.Context) error {
	p.mu.Lock()
	ids := slices.Collect(maps.Keys(p.retired))
	p.mu.Unlock()
	errs := make([]error, len(ids))
	var revoking sync.WaitGroup
	for i, id := range ids {
		revoking.Go(func() { errs[i] = p.revoke(ctx, id) })
	}
	revoking.Wait()
	return cmp.Or(errs...)
}

func (p *stagingLeases) revoke(ctx context.Context, id int64) error {
	err := p.retry(ctx, func(ctx context.Context) error {
		_, err := p.client.LeaseRevoke(ctx, id)
		if status.Code(err) == codes.NotFound { // already revoked or expired
			return nil
		}
		return err
	})
	if err == nil || ctx.Err() == nil { // after a permanent rejection, the lease is left to expire
		p.mu.Lock()
		delete(p.retired, id)
		p.mu.Unlock()
	}
	if err != nil {
		return fmt.Errorf("failed to cancel an unanswered lock request: %w", err)
	}
	return nil
}
