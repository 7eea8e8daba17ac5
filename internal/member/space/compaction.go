package space

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// Start is the Manager's supervisor.Component.
func (m *Manager) Start(tasks *supervisor.Supervisor) { tasks.Go(m.runCompactor) }

// runCompactor runs auto-compaction. It is not a leader-only task, because followers must also
// sample revisions. A new retention starts with no samples, as after a restart.
func (m *Manager) runCompactor(ctx context.Context) {
	for ctx.Err() == nil {
		period, revisions := m.retention()
		current, stop := context.WithCancel(ctx)
		var running sync.WaitGroup
		if period > 0 || revisions > 0 {
			c := &Compactor{Period: period, Revisions: revisions}
			running.Go(func() { c.Run(current, compactable{m}, m.Local.Logger) })
		}
		m.awaitOtherRetention(ctx, period, revisions)
		stop()
		running.Wait()
	}
}

func (m *Manager) retention() (period time.Duration, revisions int64) {
	limits := m.Limits()
	return max(limits.CompactionPeriod, 0), limits.CompactionRevisions
}

// awaitOtherRetention blocks until ctx is done, or the retention differs from the given one.
func (m *Manager) awaitOtherRetention(ctx context.Context, period time.Duration, revisions int64) {
	for p, r := period, revisions; p == period && r == revisions; p, r = m.retention() {
		if !wait.On(ctx, m.Changed) {
			return
		}
	}
}

// compactable adapts a Manager to History.
type compactable struct{ m *Manager }

func (h compactable) Newest() int64 { return h.m.Local.Revision() }

func (h compactable) IsLeader() bool { return h.m.Local.Leadership().Role == replica.Leader }

func (h compactable) Compact(ctx context.Context, revision int64) error {
	return h.m.Propose(ctx, &pb.InternalRaftRequest{
		Compaction: &pb.CompactionRequest{Revision: revision},
	})
}
