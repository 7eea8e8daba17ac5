package admission

import (
	"context"
	"fmt"
	"time"
)

const (
	// A rate limit delays a request by at most maxRateWait. The delayed requests of a client may
	// take maxLimitedBytes, and those of a cluster twice as much. Each counts waiterBytes in
	// addition to its size. A client can always queue one request.
	maxRateWait     = 4 * time.Second
	maxLimitedBytes = 16 << 20
	waiterBytes     = 8 << 10
	// maxDebt limits the wait after an unexpectedly expensive request, and maxExemptDebt the wait
	// after requests that are never queued. The cost that is known in advance is paid in full.
	maxDebt       = time.Minute
	maxExemptDebt = 3 * time.Second
)

var errRateLimit = fmt.Errorf("%w: this client exceeds its limit in --user-rate-limits; retry "+
	"with backoff", ErrThrottled)

// bucket is the token bucket of a rate limit. It holds the tokens of one second.
type bucket struct {
	rate        float64 // cost per second, or 0 if there is no limit; it never changes
	tokens      float64 // negative after an expensive request
	refilledAt  time.Time
	queue       queue
	queuedBytes int
}

// refill returns the tokens.
func (b *bucket) refill(now time.Time) float64 {
	if now.After(b.refilledAt) {
		b.tokens, b.refilledAt = min(b.tokens+b.rate*now.Sub(b.refilledAt).Seconds(), b.rate), now
	}
	return b.tokens
}

// charge raises or lowers the tokens that a request has paid to cost.
func (b *bucket) charge(t *Ticket, cost float64) {
	debt := b.rate * maxExemptDebt.Seconds()
	if t.mayQueue() {
		debt = max(b.rate*maxDebt.Seconds(), t.Size.Cost)
	}
	b.tokens, t.tokens = max(b.tokens-cost+t.tokens, min(b.tokens, -debt)), cost
}

func (c *Cluster) admitRate(t *Ticket) error {
	if t.flow == nil || t.flow.bucket.rate == 0 || t.Message == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	b, size := &t.flow.bucket, t.Size.Bytes+waiterBytes
	switch {
	case b.refill(t.at) > 0 && b.queue.head() == nil, !t.mayQueue():
		b.charge(t, t.cost)
		return nil
	case b.queuedBytes > 0 &&
		(b.queuedBytes+size > maxLimitedBytes || c.limitedBytes+size > 2*maxLimitedBytes):
		c.stats.Rejected++
		return errRateLimit
	}
	c.setLimitedLocked(t, size)
	c.backlogged[t.flow] = struct{}{}
	c.scheduleLocked()
	return c.enqueueLocked(&b.queue, t)
}

func (c *Cluster) awaitRate(ctx context.Context, t *Ticket) error {
	ctx, cancel := context.WithTimeout(ctx, maxRateWait)
	defer cancel()
	if c.awaitTurn(ctx, t) != nil {
		return errRateLimit
	}
	return nil
}

// dispatchRateLocked admits the queued requests that a flow's tokens pay for.
func (c *Cluster) dispatchRateLocked(f *flow, now time.Time) {
	b := &f.bucket
	for w := b.queue.head(); w != nil && b.refill(now) > 0; w = b.queue.head() {
		b.charge(w.ticket, w.ticket.cost)
		c.setLimitedLocked(w.ticket, 0)
		c.startLocked(w)
	}
}

// settleRateLocked replaces the estimated cost with the actual one.
func (c *Cluster) settleRateLocked(t *Ticket, o Outcome) {
	if t.limitedBytes > 0 {
		c.setLimitedLocked(t, 0)
	}
	if t.tokens > 0 && o.Cost > 0 {
		t.flow.bucket.charge(t, o.Cost)
	}
}

func (c *Cluster) setLimitedLocked(t *Ticket, bytes int) {
	t.flow.bucket.queuedBytes += bytes - t.limitedBytes
	c.limitedBytes += bytes - t.limitedBytes
	t.limitedBytes = bytes
}
