package host

import (
	"cmp"
	"context"
	"time"

	"github.com/kvorum/kvorum/replica"
)

// awaitGroup is await for a call of the application. A member without a group has no quorum either,
// so replica.Limits.WaitTicks bounds the wait in the same way.
func (m *Member) awaitGroup(ctx context.Context) (*replica.Member, error) {
	if r := m.replicaOrNil(); r != nil {
		return r, nil
	}
	ticks := m.cfg.Limits.WaitTicks
	if _, hasDeadline := ctx.Deadline(); ticks == 0 && !hasDeadline {
		ticks = replica.DefaultWaitTicks
	}
	if ticks > 0 {
		tick := cmp.Or(m.cfg.TickInterval, replica.DefaultTickInterval)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(ticks)*tick)
		defer cancel()
	}
	return m.await(ctx)
}
