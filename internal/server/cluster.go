package server

import (
	"context"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// The etcd API level that Kvorum implements, in the forms that etcd reports.
const (
	// APIVersion is the etcd version reported to clients.
	APIVersion     = "3.7.3"
	storageVersion = "3.7.0"
	// clusterMinor is the cluster version in a Downgrade response. downgradeTarget is the previous
	// minor version.
	clusterMinor    = "3.7"
	downgradeTarget = "3.6.0"
)

// Leader returns the current leader, including its client URLs, and whether one is known.
func (s *Server) Leader() (store.Member, bool) {
	leader, _ := s.member.LeaderChanged()
	return s.lookUp(leader)
}

func (s *Server) lookUp(id group.MemberID) (store.Member, bool) {
	for _, m := range s.store.Members() {
		if m.ID == id {
			return m, true
		}
	}
	return store.Member{}, false
}

// HasLeader reports whether this member knows a leader, or is in a fast failover. Requests that
// require a leader then wait a few milliseconds for the new one instead of failing. It is cheap.
func (s *Server) HasLeader() bool {
	now := s.member.Leadership()
	return now.Leader != 0 || now.FailingOver
}

// Healthy returns nil if this member can serve reads: from local state if serializable is set,
// otherwise with a quorum.
func (s *Server) Healthy(ctx context.Context, serializable bool) error {
	select {
	case <-s.member.Done():
		return replica.ErrStopped
	default:
	}
	if !serializable {
		if s.integrity.Unfit() { // but a liveness probe must not interrupt the repair
			return store.ErrDamaged
		}
		within, cancel := s.bounded(ctx)
		defer cancel()
		if err := s.setup.await(within, auth.Caller{}); err != nil {
			return err
		}
	}
	return s.barrier(ctx, serializable)
}
