package host

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// whileLeaderRetry is the delay before Config.WhileLeader is called again after an error.
const whileLeaderRetry = time.Second

// runWhileLeader runs Config.WhileLeader in each term in which this member leads, until ctx is
// done.
func (m *Member) runWhileLeader(ctx context.Context) {
	if m.cfg.WhileLeader == nil {
		return
	}
	r, err := m.await(ctx)
	if err != nil {
		return
	}
	leadertask.Run(ctx, r, func(ctx context.Context, term replica.Term) {
		for {
			err := m.lead(m.withTerm(ctx, term), term)
			if err == nil || ctx.Err() != nil {
				return
			}
			m.cfg.Logger.Warn("leader function failed; retrying", "term", term, "error", err)
			if !wait.For(ctx, whileLeaderRetry) {
				return
			}
		}
	})
}

// lead catches up and calls Config.WhileLeader, unless the term has ended by then.
func (m *Member) lead(ctx context.Context, term replica.Term) (err error) {
	if err := m.readBarrier(ctx); err != nil {
		return err
	}
	now := m.replica.Leadership()
	if now.Role != replica.Leader || now.Term != term || ctx.Err() != nil {
		return nil
	}
	defer m.panics.contain(ctx, "Config.WhileLeader", &err)
	return m.cfg.WhileLeader(ctx, m)
}
