package server

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/server/compactor"
	"github.com/kvorum/kvorum/replica"
)

// compactable adapts a Server to compactor.History.
type compactable struct{ *Server }

func (h compactable) Newest() int64  { return h.store.Revision() }
func (h compactable) IsLeader() bool { return h.member.Leadership().Role == replica.Leader }

func (h compactable) Compact(ctx context.Context, revision int64) error {
	return h.propose(auth.Internal(ctx), &pb.InternalRaftRequest{
		Compaction: &pb.CompactionRequest{Revision: revision},
	})
}

// runCompactor runs auto-compaction. It is not a leader-only task, because followers must also
// sample revisions. A new retention starts with no samples, as after a restart.
func (s *Server) runCompactor(ctx context.Context) {
	for ctx.Err() == nil {
		period, revisions := s.retention()
		current, stop := context.WithCancel(ctx)
		var running sync.WaitGroup
		if period > 0 || revisions > 0 {
			c := &compactor.Compactor{Period: period, Revisions: revisions}
			running.Go(func() { c.Run(current, compactable{s}, s.cfg.Logger) })
		}
		s.awaitOtherRetention(ctx, period, revisions)
		stop()
		running.Wait()
	}
}

func (s *Server) retention() (period time.Duration, revisions int64) {
	limits := s.spaceLimits()
	return max(limits.CompactionPeriod, 0), limits.CompactionRevisions
}

// awaitOtherRetention blocks until ctx is done, or the retention differs from the given one.
func (s *Server) awaitOtherRetention(ctx context.Context, period time.Duration, revisions int64) {
	var changed <-chan struct{}
	if l := s.cfg.Logical; l != nil {
		changed = l.SpaceChanged
	}
	for p, r := period, revisions; p == period && r == revisions; p, r = s.retention() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
