package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// cluster implements the etcdserverpb.Cluster service.
type cluster struct {
	pb.UnimplementedClusterServer
	member ClusterService
}

func (s *cluster) MemberList(
	ctx context.Context, req *pb.MemberListRequest,
) (*pb.MemberListResponse, error) {
	return respond(s.member.MemberList(ctx, req))
}

func (s *cluster) MemberAdd(
	ctx context.Context, req *pb.MemberAddRequest,
) (*pb.MemberAddResponse, error) {
	return respond(s.member.MemberAdd(ctx, req))
}

func (s *cluster) MemberRemove(
	ctx context.Context, req *pb.MemberRemoveRequest,
) (*pb.MemberRemoveResponse, error) {
	return respond(s.member.MemberRemove(ctx, req))
}

func (s *cluster) MemberUpdate(
	ctx context.Context, req *pb.MemberUpdateRequest,
) (*pb.MemberUpdateResponse, error) {
	return respond(s.member.MemberUpdate(ctx, req))
}

func (s *cluster) MemberPromote(
	ctx context.Context, req *pb.MemberPromoteRequest,
) (*pb.MemberPromoteResponse, error) {
	return respond(s.member.MemberPromote(ctx, req))
}
