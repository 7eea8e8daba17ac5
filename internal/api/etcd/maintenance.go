package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/member/admission"
)

// maintenanceServer implements the etcdserverpb.Maintenance service.
type maintenanceServer struct {
	pb.UnimplementedMaintenanceServer
	member *Member
}

func (s *maintenanceServer) Status(
	ctx context.Context, req *pb.StatusRequest,
) (*pb.StatusResponse, error) {
	return respond(s.member.Monitor.Status(ctx, req))
}

func (s *maintenanceServer) Alarm(
	ctx context.Context, req *pb.AlarmRequest,
) (*pb.AlarmResponse, error) {
	return respond(s.member.Maintenance.Alarm(ctx, req))
}

func (s *maintenanceServer) Defragment(
	ctx context.Context, req *pb.DefragmentRequest,
) (*pb.DefragmentResponse, error) {
	return respond(s.member.Maintenance.Defragment(ctx, req))
}

func (s *maintenanceServer) Hash(
	ctx context.Context, req *pb.HashRequest,
) (*pb.HashResponse, error) {
	return respond(s.member.Maintenance.Hash(ctx, req))
}

func (s *maintenanceServer) HashKV(
	ctx context.Context, req *pb.HashKVRequest,
) (*pb.HashKVResponse, error) {
	return respond(s.member.Maintenance.HashKV(ctx, req))
}

func (s *maintenanceServer) MoveLeader(
	ctx context.Context, req *pb.MoveLeaderRequest,
) (*pb.MoveLeaderResponse, error) {
	return respond(s.member.Cluster.MoveLeader(ctx, req))
}

func (s *maintenanceServer) Downgrade(
	ctx context.Context, req *pb.DowngradeRequest,
) (*pb.DowngradeResponse, error) {
	return respond(s.member.Maintenance.Downgrade(ctx, req))
}

// Snapshot streams the whole database in etcd's snapshot format, which etcdutl can read.
func (s *maintenanceServer) Snapshot(
	_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse],
) error {
	ctx := stream.Context()
	abort := func() { grpcserver.Abort(ctx) }
	return toStatus(s.member.Snapshots.Snapshot(admission.WithAbort(ctx, abort), stream.Send))
}
