package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/member/access"
)

// authServer implements the etcdserverpb.Auth service.
type authServer struct {
	pb.UnimplementedAuthServer
	member AccountService
	local  Local
}

func (s *authServer) AuthEnable(
	ctx context.Context, req *pb.AuthEnableRequest,
) (*pb.AuthEnableResponse, error) {
	return respond(s.member.AuthEnable(ctx, req))
}

func (s *authServer) AuthDisable(
	ctx context.Context, req *pb.AuthDisableRequest,
) (*pb.AuthDisableResponse, error) {
	return respond(s.member.AuthDisable(ctx, req))
}

func (s *authServer) AuthStatus(
	ctx context.Context, req *pb.AuthStatusRequest,
) (*pb.AuthStatusResponse, error) {
	return respond(s.member.AuthStatus(ctx, req))
}

func (s *authServer) Authenticate(
	ctx context.Context, req *pb.AuthenticateRequest,
) (*pb.AuthenticateResponse, error) {
	if metadata.ValueFromIncomingContext(ctx, memberspb.LocalLoginKey) != nil &&
		!s.local.HasLeader() {
		return &pb.AuthenticateResponse{Token: memberspb.SendPassword}, nil
	}
	return respond(s.member.Authenticate(ctx, req))
}

func (s *authServer) UserAdd(
	ctx context.Context, req *pb.AuthUserAddRequest,
) (*pb.AuthUserAddResponse, error) {
	return respond(s.member.UserAdd(ctx, req))
}

func (s *authServer) UserGet(
	ctx context.Context, req *pb.AuthUserGetRequest,
) (*pb.AuthUserGetResponse, error) {
	return respond(s.member.UserGet(ctx, req))
}

func (s *authServer) UserList(
	ctx context.Context, req *pb.AuthUserListRequest,
) (*pb.AuthUserListResponse, error) {
	return respond(s.member.UserList(ctx, req))
}

func (s *authServer) UserDelete(
	ctx context.Context, req *pb.AuthUserDeleteRequest,
) (*pb.AuthUserDeleteResponse, error) {
	return respond(s.member.UserDelete(ctx, req))
}

func (s *authServer) UserChangePassword(
	ctx context.Context, req *pb.AuthUserChangePasswordRequest,
) (*pb.AuthUserChangePasswordResponse, error) {
	if metadata.ValueFromIncomingContext(ctx, access.RequirePasswordKey) != nil {
		ctx = access.RequirePassword(ctx)
	}
	return respond(s.member.UserChangePassword(ctx, req))
}

func (s *authServer) UserGrantRole(
	ctx context.Context, req *pb.AuthUserGrantRoleRequest,
) (*pb.AuthUserGrantRoleResponse, error) {
	return respond(s.member.UserGrantRole(ctx, req))
}

func (s *authServer) UserRevokeRole(
	ctx context.Context, req *pb.AuthUserRevokeRoleRequest,
) (*pb.AuthUserRevokeRoleResponse, error) {
	return respond(s.member.UserRevokeRole(ctx, req))
}

func (s *authServer) RoleAdd(
	ctx context.Context, req *pb.AuthRoleAddRequest,
) (*pb.AuthRoleAddResponse, error) {
	return respond(s.member.RoleAdd(ctx, req))
}

func (s *authServer) RoleGet(
	ctx context.Context, req *pb.AuthRoleGetRequest,
) (*pb.AuthRoleGetResponse, error) {
	return respond(s.member.RoleGet(ctx, req))
}

func (s *authServer) RoleList(
	ctx context.Context, req *pb.AuthRoleListRequest,
) (*pb.AuthRoleListResponse, error) {
	return respond(s.member.RoleList(ctx, req))
}

func (s *authServer) RoleDelete(
	ctx context.Context, req *pb.AuthRoleDeleteRequest,
) (*pb.AuthRoleDeleteResponse, error) {
	return respond(s.member.RoleDelete(ctx, req))
}

func (s *authServer) RoleGrantPermission(
	ctx context.Context, req *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	return respond(s.member.RoleGrantPermission(ctx, req))
}

func (s *authServer) RoleRevokePermission(
	ctx context.Context, req *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	return respond(s.member.RoleRevokePermission(ctx, req))
}
