package member

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/replica"
)

// Revocations returns the certificate revocation lists in the replicated state.
func (s *Server) Revocations() [][]byte { return s.store.Revocations() }

// ReplicateRevocations replaces those lists. It does nothing unless the member is the leader, and
// the cluster has the feature level.
func (s *Server) ReplicateRevocations(ctx context.Context, r *command.Revocations) error {
	isLeader := s.Local.Leadership().Role == replica.Leader
	if !isLeader || s.Local.FeatureLevel() < command.RevocationsLevel {
		return nil
	}
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{Revocations: r})
	if err := s.Requests.Propose(ctx, req); err != nil {
		return err
	}
	s.Local.Logger.Info("replicated the certificate revocation lists", "lists", len(r.Lists))
	return nil
}
