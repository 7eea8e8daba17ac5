package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// Poll waits for a condition.
type Poll struct {
	// Timeout limits the whole wait, and Attempt limits one attempt. 0 means no limit.
	Timeout, Attempt time.Duration
	// Interval is the pause after a failed attempt.
	Interval time.Duration
}

// Until repeats an attempt until it succeeds. If the timeout passes or ctx is done first, it
// returns an error that includes what and the error of the last attempt.
func (p Poll) Until(ctx context.Context, what string, attempt func(context.Context) error) error {
	ctx, cancel := within(ctx, p.Timeout)
	defer cancel()
	for {
		one, cancel := within(ctx, p.Attempt)
		err := attempt(one)
		if cancel(); err == nil {
			return nil
		}
		if !wait.For(ctx, p.Interval) {
			return fmt.Errorf("gave up waiting (%s): %w: %w", what, context.Cause(ctx), err)
		}
	}
}

// UntilTrue is like Until, for a condition that has no error to report.
func (p Poll) UntilTrue(ctx context.Context, what string, condition func() bool) error {
	return p.Until(ctx, what, func(context.Context) error {
		if !condition() {
			return errors.New("the condition is false")
		}
		return nil
	})
}

// within is context.WithTimeout, except that a timeout of 0 means no limit.
func within(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}
