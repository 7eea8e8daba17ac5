package server

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/server/compactor"
	"github.com/kvorum/kvorum/internal/server/corruptcheck"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// leaderTasks returns the tasks that run only while this member is the leader, each in its own
// goroutine. They do not run before the cutover from etcd.
func (s *Server) leaderTasks() []func(ctx context.Context, term group.Term) {
	all := []func(context.Context, group.Term){
		func(ctx context.Context, _ group.Term) { s.monitorVersions(ctx) },
		func(ctx context.Context, _ group.Term) { s.memberManager().Reconcile(ctx) },
		func(ctx context.Context, _ group.Term) { s.corruptionChecker().Run(ctx) },
	}
	if s.cfg.Gone != nil {
		all = append(all, func(ctx context.Context, _ group.Term) {
			s.memberManager().RemoveDecommissioned(ctx, s.cfg.Gone)
		})
	}
	return all
}

func (s *Server) runLeaderTask(ctx context.Context, f func(context.Context, group.Term)) {
	defer s.running.Done()
	if s.awaitCutover(ctx) {
		leadertask.Run(ctx, s.member, f)
	}
}

// corruptionChecker returns the checker that compares the members' states.
func (s *Server) corruptionChecker() corruptcheck.Checker {
	t := s.cfg.Tuning
	return corruptcheck.Checker{
		Cluster: checkerCluster{s}, RollingInterval: t.CompactHashCheckTime,
		FullInterval: t.CorruptCheckTime,
		Since:        s.since, AfterCompaction: t.CompactHashCheck, Requested: &s.compare,
		Logger: s.cfg.Logger,
	}
}

// checkerCluster adapts a Server to corruptcheck.Cluster.
type checkerCluster struct{ *Server }

func (a checkerCluster) Conn(id group.MemberID) (grpc.ClientConnInterface, error) {
	return a.peers.Conn(id)
}

func (a checkerCluster) HashKV(ctx context.Context, req *pb.HashKVRequest) (*pb.HashKVResponse,
	error) {
	return a.hashKV(ctx, req)
}

func (a checkerCluster) Checkpoints() []store.Checkpoint { return a.store.Checkpoints() }
func (a checkerCluster) CompactRevision() int64          { return a.store.CompactRevision() }

func (a checkerCluster) RaiseCorrupt(ctx context.Context, id group.MemberID) error {
	return a.raise(ctx, pb.AlarmType_CORRUPT, uint64(id))
}

func (a checkerCluster) IsCorrupt(id group.MemberID) bool {
	return a.store.AlarmActive(pb.AlarmType_CORRUPT, id)
}

// statePeerService is the peer RPC service for state hashes and peer URL announcements.
func (s *Server) statePeerService() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: corruptcheck.Service, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			{MethodName: "Checkpoints", Handler: peerMethod((*Server).peerCheckpoints)},
			{MethodName: "HashKV", Handler: peerMethod((*Server).hashKV)},
			{MethodName: "Moved", Handler: peerMethod((*Server).peerMoved)},
		},
	}
}

func (s *Server) peerCheckpoints(context.Context, *emptypb.Empty) (*wrapperspb.BytesValue, error) {
	return wrapperspb.Bytes(corruptcheck.EncodeCheckpoints(s.store.Checkpoints())), nil
}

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
func (s *Server) runCompactor(ctx context.Context, period time.Duration, revisions int64) {
	defer s.running.Done()
	c := &compactor.Compactor{Period: max(period, 0), Revisions: revisions}
	c.Run(ctx, compactable{s}, s.cfg.Logger)
}
