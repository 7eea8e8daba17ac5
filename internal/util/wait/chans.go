package wait

import (
	"context"
	"time"
)

// Signal wakes the receiver of c, which must be nil or have a buffer of 1. Signals that arrive
// while one is pending are merged with it.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c has been closed. No value may ever be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// On receives from c. It returns false if ctx is done first.
func On[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Within receives from c. It returns false if the timeout elapses first.
func Within[T any](timeout time.Duration, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-time.After(timeout):
		return false
	}
}

// For waits for d, and reports whether d elapsed before ctx was canceled.
func For(ctx context.Context, d time.Duration) bool { return On(ctx, time.After(d)) }
