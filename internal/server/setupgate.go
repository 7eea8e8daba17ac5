package server

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica"
)

// setupGate delays client writes and health checks while a new cluster adds its witness, so that a
// cluster that appears to work survives the loss of a member. It is safe for concurrent use. The
// zero value is an open gate.
type setupGate struct {
	closed atomic.Bool
	opened chan struct{}
}

// close must be called before the member serves requests.
func (g *setupGate) close() {
	g.opened = make(chan struct{})
	g.closed.Store(true)
}

// open releases the requests that are waiting.
func (g *setupGate) open() {
	if g.closed.Swap(false) {
		close(g.opened)
	}
}

// delays reports whether a caller's request must wait for open.
func (g *setupGate) delays(who auth.Caller) bool { return g.closed.Load() && !who.IsInternal() }

// await blocks for as long as delays is true.
func (g *setupGate) await(ctx context.Context, who auth.Caller) error {
	if !g.delays(who) {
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
