package request

import (
	"context"
	"errors"
	"time"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// cleanupTimeout is the longest outage that a cleanup outlasts.
const cleanupTimeout = 24 * time.Hour

// Cleanup undoes the writes of a failed request in the background. It repeats undo until that
// succeeds or the member stops, and then closes the returned channel.
//
// undo runs as the member itself, so that neither the client's limits nor its expired credentials
// can stop it. It must change only what the client was authorized to change.
func (p *Pipeline) Cleanup(undo func(context.Context) error) <-chan struct{} {
	done := make(chan struct{})
	started := p.cfg.Tasks.TryGo(func(ctx context.Context) {
		defer close(done)
		err := repeatCleanup(auth.Internal(ctx), undo)
		if err != nil && ctx.Err() == nil {
			p.local.Logger.Warn("failed to clean up after a failed request", "error", err)
		}
	})
	if !started {
		close(done)
	}
	return done
}

func repeatCleanup(ctx context.Context, undo func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: time.Second, Jitter: true}
	for {
		err := undo(ctx)
		if err == nil || errors.Is(err, ErrRequestTooLarge) || errors.Is(err, ErrTooManyOps) ||
			!backoff.Wait(ctx) {
			return err
		}
	}
}
