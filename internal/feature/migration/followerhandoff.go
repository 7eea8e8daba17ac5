package migration

import (
	"context"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// prepareRetryTimeouts is the number of election timeouts between attempts to prepare the cutover.
const prepareRetryTimeouts = 10

// prepare prepares the cutover, and retries until it succeeds or the member stops.
func (m *Follower) prepare() {
	for {
		var err error
		m.prepared, err = m.cfg.Target.PrepareCutover(m.cfg.Dir)
		if err == nil {
			_ = m.post(m.ctx, func(c *followerCore) { c.cutover.prepared = true })
			return
		}
		m.cfg.Target.Logger.Error("failed to prepare the cutover from etcd; retrying", "error", err)
		if !wait.For(m.ctx, prepareRetryTimeouts*m.electionTimeout()) {
			return
		}
	}
}

// cutOver converts the data directory for a replica.Member. It returns ErrCutOver if it succeeds.
func (m *Follower) cutOver(c *followerCore) (err error) {
	began := time.Now()
	m.plan = c.campaignPlan()
	if m.prepared == nil {
		m.prepared, err = m.cfg.Target.PrepareCutover(m.cfg.Dir)
	}
	if err == nil {
		err = m.prepared.Commit(m.cfg.Store, m.wal, m.rules(false))
	}
	if err != nil {
		m.leaving.Store(false)
		return fmt.Errorf("failed to cut over from etcd: %w", err)
	}
	m.cfg.Target.Logger.Info("cutover from etcd completed; etcd can no longer start on "+
		"this data directory", "term", uint64(c.term()), "applied-index", uint64(c.applied.Index),
		"took", time.Since(began).String())
	return ErrCutOver
}

// electTimeouts is the number of election timeouts after which Elect gives up.
const electTimeouts = 3

// Elect makes the replica.Member that has taken over after the cutover campaign without waiting
// for an election timeout. It returns once a leader is known, or after electTimeouts.
func (m *Follower) Elect(ctx context.Context, native *replica.Member) {
	ticker := time.Tick(m.cfg.TickInterval)
	plan := m.plan
	for range electTimeouts * m.cfg.ElectionTicks {
		s := native.Leadership()
		if s.Leader != 0 || plan.isDue(s.Term) && native.Campaign(ctx) != nil {
			return
		}
		if !wait.On(ctx, ticker) {
			return
		}
	}
}
