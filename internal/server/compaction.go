package server

import (
	"context"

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
// sample revisions.
func (s *Server) runCompactor(ctx context.Context) {
	t := s.cfg.Tuning
	c := &compactor.Compactor{Period: max(t.CompactionPeriod, 0), Revisions: t.CompactionRevisions}
	c.Run(ctx, compactable{s}, s.cfg.Logger)
}
