package etcdfollow

import (
	"context"
	"fmt"
	"math"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica"
)

// cutOver converts the data directory for a replica.Member. It returns ErrCutOver if it succeeds.
func (m *Member) cutOver(c *core) error {
	began := time.Now()
	m.plan = c.campaignPlan()
	tail, err := m.convert()
	if err != nil {
		m.leaving.Store(false)
		return fmt.Errorf("failed to cut over from etcd: %w", err)
	}
	m.cfg.Target.Logger.Info("cutover from etcd completed; etcd can no longer start on this data "+
		"directory", "term", uint64(c.term()), "applied-index", uint64(c.applied.Index),
		"uncommitted-entries", tail, "took", time.Since(began).String())
	return ErrCutOver
}

// convert implements cutOver, and returns the number of entries in the new Raft log.
func (m *Member) convert() (int, error) {
	var tail []*raftpb.Entry
	applied, hard := uint64(m.cfg.Store.Position().Index), m.wal.HardState()
	last, err := m.wal.LastIndex()
	if err == nil && last > applied {
		tail, err = m.wal.Entries(applied+1, last+1, math.MaxUint64)
	}
	if err == nil {
		err = m.wal.Close()
	}
	if err != nil {
		return 0, err
	}
	target := m.cfg.Target
	target.Rules = m.rules(false)
	m.cfg.IdentityLock.Lock()
	defer m.cfg.IdentityLock.Unlock()
	return len(tail), target.CutOver(m.cfg.Dir, m.cfg.Store, hard, tail)
}

// campaignPlan is the schedule, in ticks after the cutover, on which a member campaigns.
type campaignPlan struct{ first, every, until int }

// campaignPlan lets the former caretaker, which has the newest log, campaign first and most often.
// The other voters follow in order of their IDs.
func (c *core) campaignPlan() campaignPlan {
	plan := campaignPlan{every: 1, until: 3 * c.electionTicks}
	if c.cutover.first {
		return plan
	}
	plan.every = max(1, len(c.applied.Config.Voters))
	for _, id := range c.applied.Config.Voters {
		if id < c.id {
			plan.first++
		}
	}
	if c.cutover.sealed != 0 {
		plan.first += c.fraction(3)
	}
	return plan
}

// Elect makes the replica.Member that has taken over after the cutover campaign without waiting
// for an election timeout. It returns once a leader is known, or after three election timeouts.
func (m *Member) Elect(ctx context.Context, native *replica.Member) {
	ticker := time.NewTicker(m.cfg.TickInterval)
	defer ticker.Stop()
	term, next := native.Leadership().Term, m.plan.first
	for tick := 0; tick < m.plan.until; tick++ {
		switch s := native.Leadership(); {
		case s.Leader != 0:
			return
		case s.Term != term: // let the election in progress finish
			term, next = s.Term, tick+m.plan.every+2
		case tick >= next:
			if next = tick + m.plan.every; native.Campaign(ctx) != nil {
				return
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
