package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/member/access"
)

// authServer implements the etcdserverpb.Auth service.
type authServer struct {
	pb.AuthServer
	local Local
}

func (s *authServer) Authenticate(
	ctx context.Context, req *pb.AuthenticateRequest,
) (*pb.AuthenticateResponse, error) {
	if metadata.ValueFromIncomingContext(ctx, memberspb.LocalLoginKey) != nil &&
		!s.local.HasLeader() {
		return &pb.AuthenticateResponse{Token: memberspb.SendPassword}, nil
	}
	return s.AuthServer.Authenticate(ctx, req)
}

func (s *authServer) UserChangePassword(
	ctx context.Context, req *pb.AuthUserChangePasswordRequest,
) (*pb.AuthUserChangePasswordResponse, error) {
	if metadata.ValueFromIncomingContext(ctx, rpcext.RequirePasswordKey) != nil {
		ctx = access.RequirePassword(ctx)
	}
	return s.AuthServer.UserChangePassword(ctx, req)
}
