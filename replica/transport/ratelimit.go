package transport

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// maxBurst is how far a sender may run ahead of schedule without sleeping. It lets a few chunks go
// out together, so that the receiver wakes up once for all of them. Pacing every chunk separately
// costs the receiver about 50% more CPU, while much larger bursts increase write latency.
const maxBurst = 15 * time.Millisecond

// rateLimiter spreads bytes evenly over time. Each caller waits until the bytes of earlier callers
// are due, less maxBurst. Idle time earns no credit. It is safe for concurrent use.
type rateLimiter struct {
	perSecond func() int64 // bytes per second; 0 or less means unlimited

	mu   sync.Mutex
	free time.Time // when all bytes granted so far are due
}

// wait blocks until n bytes may be sent. If ctx is done first, it returns the cause.
func (p *rateLimiter) wait(ctx context.Context, n int) error {
	perSecond := p.perSecond()
	if perSecond <= 0 {
		return nil
	}
	p.mu.Lock()
	now := time.Now()
	at := p.free
	if at.Before(now) {
		at = now
	}
	p.free = at.Add(time.Duration(float64(n) / float64(perSecond) * float64(time.Second)))
	p.mu.Unlock()
	pause := at.Sub(now)
	if pause <= maxBurst {
		return nil
	}
	if !wait.For(ctx, pause) {
		return context.Cause(ctx)
	}
	return nil
}
