package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/server/admission"
)

// maintenance implements the etcdserverpb.Maintenance service.
type maintenance struct {
	pb.UnimplementedMaintenanceServer
	member Member
}

func (s *maintenance) Status(
	ctx context.Context, req *pb.StatusRequest,
) (*pb.StatusResponse, error) {
	return respond(s.member.Status(ctx, req))
}

func (s *maintenance) Alarm(ctx context.Context, req *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return respond(s.member.Alarm(ctx, req))
}

func (s *maintenance) Defragment(
	ctx context.Context, req *pb.DefragmentRequest,
) (*pb.DefragmentResponse, error) {
	return respond(s.member.Defragment(ctx, req))
}

func (s *maintenance) Hash(ctx context.Context, req *pb.HashRequest) (*pb.HashResponse, error) {
	return respond(s.member.Hash(ctx, req))
}

func (s *maintenance) HashKV(
	ctx context.Context, req *pb.HashKVRequest,
) (*pb.HashKVResponse, error) {
	return respond(s.member.HashKV(ctx, req))
}

func (s *maintenance) MoveLeader(
	ctx context.Context, req *pb.MoveLeaderRequest,
) (*pb.MoveLeaderResponse, error) {
	return respond(s.member.MoveLeader(ctx, req))
}

func (s *maintenance) Downgrade(
	ctx context.Context, req *pb.DowngradeRequest,
) (*pb.DowngradeResponse, error) {
	return respond(s.member.Downgrade(ctx, req))
}

// Snapshot streams the whole database in etcd's snapshot format, which etcdutl can read.
func (s *maintenance) Snapshot(
	_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse],
) error {
	ctx := stream.Context()
	abort := func() { grpcserver.Abort(ctx) }
	return toStatus(s.member.Snapshot(admission.WithAbort(ctx, abort), stream.Send))
}
