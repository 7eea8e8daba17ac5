package session

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// ErrNoLease is returned when a lease does not exist.
var ErrNoLease = errors.New("lease not found: it has expired, was revoked or was never granted " +
	"(run \"kvorum lease list\" to list leases)")

// retryDelay is the minimum interval between a failed request and its retry.
const retryDelay = 500 * time.Millisecond

// Renew renews a lease once and returns its TTL.
func Renew(ctx context.Context, c *client.Client, lease int64) (ttl time.Duration, err error) {
	return renewer{client: c, lease: lease}.renew(ctx)
}

// Keep renews a lease three times per TTL until ctx is done or the lease may have expired. It calls
// kept after each renewal and stops if kept returns an error. requestTimeout limits each request.
func Keep(
	ctx context.Context, c *client.Client, lease int64, requestTimeout time.Duration,
	kept func(ttl time.Duration) error,
) error {
	k := renewer{client: c, lease: lease, timeout: requestTimeout}
	return k.run(ctx, func(ttl time.Duration, _ time.Time) error { return kept(ttl) })
}

// keepAliveClient is the subset of client.Client that a renewer uses.
type keepAliveClient interface {
	LeaseKeepAlive(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error)
}

// renewer keeps one lease alive.
type renewer struct {
	client keepAliveClient
	lease  int64
	// timeout limits each request. Zero means no limit other than the context.
	timeout time.Duration
	// notice is how long before its expiry the lease is treated as lost.
	notice time.Duration
	// deadline is the earliest possible expiry minus notice. It is zero while the expiry is
	// unknown.
	deadline time.Time
	// roundTrip is the duration of the last request that succeeded.
	roundTrip time.Duration
	// failed, if not nil, is called after each failed request that will be retried.
	failed func()
}

// renew sends one keep-alive request. If the deadline is known, it waits for only about half of the
// remaining time, which leaves time to try another member if this one hangs. On a slow link, it
// waits for at least one and a half round trips.
func (k renewer) renew(ctx context.Context) (ttl time.Duration, err error) {
	until := k.deadline
	if left := time.Until(until); !until.IsZero() && left > retryDelay {
		until = until.Add(-max(min(left/2, left-retryDelay, left-k.roundTrip*3/2), 0))
	}
	if at := time.Now().Add(k.timeout); k.timeout > 0 && (until.IsZero() || at.Before(until)) {
		until = at
	}
	if !until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, until)
		defer cancel()
	}
	resp, err := k.client.LeaseKeepAlive(ctx, k.lease)
	if err != nil {
		return 0, err
	}
	if resp.TTL <= 0 {
		return 0, ErrNoLease
	}
	return time.Duration(resp.TTL) * time.Second, nil
}

// run renews the lease repeatedly and calls kept with the earliest possible expiry after each
// renewal.
func (k renewer) run(
	ctx context.Context, kept func(ttl time.Duration, until time.Time) error,
) error {
	var lastErr error // from the last request that failed before the deadline
	for {
		sentAt := time.Now()
		ttl, err := k.renew(ctx)
		var pause time.Duration
		switch {
		case err == nil:
			// Measure from when the request was sent, because the server may have renewed the lease
			// at any point during the call.
			if err := kept(ttl, sentAt.Add(ttl)); err != nil {
				return err
			}
			k.deadline, k.roundTrip = sentAt.Add(ttl-k.notice), time.Since(sentAt)
			pause = time.Until(sentAt.Add(ttl / 3)) // no pause after a slow response
			lastErr = nil
		case errors.Is(err, ErrNoLease), ctx.Err() != nil, k.deadline.IsZero():
			return err
		case !time.Now().Before(k.deadline):
			if lastErr != nil {
				return lastErr
			}
			return err
		default:
			if lastErr = err; k.failed != nil {
				k.failed()
			}
			pause = min(time.Until(sentAt.Add(retryDelay)), time.Until(k.deadline))
		}
		if !wait.For(ctx, pause) {
			return ctx.Err()
		}
	}
}
