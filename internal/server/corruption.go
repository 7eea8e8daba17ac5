package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/corruptcheck"
	"github.com/kvorum/kvorum/internal/server/integrity"
	"github.com/kvorum/kvorum/replica/group"
)

// corruptionChecker returns the checker that compares the members' states.
func (s *Server) corruptionChecker() corruptcheck.Checker {
	t := s.cfg.Tuning
	return corruptcheck.Checker{
		Cluster: checkerCluster{s}, RollingInterval: t.CompactHashCheckTime,
		FullInterval: t.CorruptCheckTime,
		Since:        s.since, AfterCompaction: t.CompactHashCheck,
		Requested: &s.migrator.CompareKeys, Logger: s.cfg.Logger,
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

// statePeerService is the peer RPC service for state hashes, repairs and peer URL announcements.
func (s *Server) statePeerService() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: corruptcheck.Service, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			{MethodName: "Checkpoints", Handler: peerMethod((*Server).peerCheckpoints)},
			{MethodName: "HashKV", Handler: peerMethod((*Server).hashKV)},
			{MethodName: "Moved", Handler: peerMethod((*Server).peerMoved)},
			{MethodName: integrity.ConditionMethod, Handler: peerMethod((*Server).peerCondition)},
			{MethodName: repairMethod, Handler: peerMethod((*Server).peerRepair)},
		},
		Streams: []grpc.StreamDesc{
			{StreamName: integrity.DatabaseMethod, Handler: s.peerDatabase, ServerStreams: true},
		},
	}
}

func (s *Server) peerCheckpoints(context.Context, *emptypb.Empty) (*wrapperspb.BytesValue, error) {
	return wrapperspb.Bytes(corruptcheck.EncodeCheckpoints(s.store.Checkpoints())), nil
}
