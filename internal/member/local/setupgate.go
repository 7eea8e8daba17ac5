package local

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica"
)

// SetupGate delays client writes and health checks while a new cluster adds its witness, so that a
// cluster that appears to work survives the loss of a member. It is safe for concurrent use. The
// zero value is an open gate.
type SetupGate struct {
	closed atomic.Bool
	opened chan struct{}
}

// Close must be called before the member serves requests.
func (g *SetupGate) Close() {
	g.opened = make(chan struct{})
	g.closed.Store(true)
}

// Open releases the requests that are waiting.
func (g *SetupGate) Open() {
	if g.closed.Swap(false) {
		close(g.opened)
	}
}

// Delays reports whether a caller's request must wait for Open.
func (g *SetupGate) Delays(who auth.Caller) bool { return g.closed.Load() && !who.IsInternal() }

// Await blocks for as long as Delays is true.
func (g *SetupGate) Await(ctx context.Context, who auth.Caller) error {
	if !g.Delays(who) {
		return nil
	}
	select {
	case <-g.opened:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the new cluster is still starting: %w", replica.ErrNoLeader,
			context.Cause(ctx))
	}
}
