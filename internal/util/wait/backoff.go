package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff produces delays that double from Min up to Max. It is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	// Jitter shortens each delay by a random amount of up to half, so that clients that failed
	// together do not retry together.
	Jitter bool

	last time.Duration // the previous delay before jitter; zero after Reset
}

// Next returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	if b.last == 0 {
		b.last = b.Min
	} else {
		b.last = min(2*b.last, b.Max)
	}
	if b.Jitter {
		return b.last - rand.N(b.last/2+1)
	}
	return b.last
}

// Wait sleeps for the next delay, and reports whether it elapsed before ctx was canceled.
func (b *Backoff) Wait(ctx context.Context) bool { return For(ctx, b.Next()) }

// Reset restarts the sequence at Min.
func (b *Backoff) Reset() { b.last = 0 }
