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

// electTimeouts is the number of election timeouts after which Elect gives up.
const electTimeouts = 3

// Elect makes the replica.Member that has taken over after the cutover campaign without waiting
// for an election timeout. It returns once a leader is known, or after electTimeouts.
func (m *Member) Elect(ctx context.Context, native *replica.Member) {
	ticker := time.NewTicker(m.cfg.TickInterval)
	defer ticker.Stop()
	plan := m.plan
	for range electTimeouts * m.cfg.ElectionTicks {
		s := native.Leadership()
		if s.Leader != 0 || plan.isDue(s.Term) && native.Campaign(ctx) != nil {
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
