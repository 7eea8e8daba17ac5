package console

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/access"
)

// maxPasswordBytes is the longest password that bcrypt accepts.
const maxPasswordBytes = 72

type passwordRequest struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

func (req *passwordRequest) validate() error {
	switch {
	case req.User == "":
		return badRequest("user is required: specify the user's name")
	case req.Password == "" || len(req.Password) > maxPasswordBytes:
		return badRequest(fmt.Sprintf("invalid password: expected 1 to %d bytes", maxPasswordBytes))
	}
	return nil
}

func (h *handler) addUser(ctx context.Context, req *passwordRequest) (done, error) {
	if err := req.validate(); err != nil {
		return done{}, err
	}
	return doneAfter(h.member.Accounts.UserAdd(ctx,
		&pb.AuthUserAddRequest{Name: req.User, Password: req.Password}))
}

func (h *handler) changePassword(ctx context.Context, req *passwordRequest) (done, error) {
	if err := req.validate(); err != nil {
		return done{}, err
	}
	resp, err := h.member.Accounts.UserChangePassword(access.RequirePassword(ctx),
		&pb.AuthUserChangePasswordRequest{Name: req.User, Password: req.Password})
	if errors.Is(err, auth.ErrNoPasswordUser) {
		err = badRequest("this user was added without a password, and cannot get one: delete " +
			"the user, and add it again with a password")
	}
	return doneAfter(resp, err)
}

type userRequest struct {
	User string `json:"user"`
}

func (h *handler) deleteUser(ctx context.Context, req *userRequest) (done, error) {
	return doneAfter(h.member.Accounts.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: req.User}))
}

type roleRequest struct {
	Role string `json:"role"`
}

func (h *handler) addRole(ctx context.Context, req *roleRequest) (done, error) {
	if req.Role == "" {
		return done{}, badRequest("role is required: specify the role's name")
	}
	return doneAfter(h.member.Accounts.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: req.Role}))
}

func (h *handler) deleteRole(ctx context.Context, req *roleRequest) (done, error) {
	return doneAfter(h.member.Accounts.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: req.Role}))
}

type grantRequest struct {
	userRequest
	roleRequest
}

func (h *handler) grantRole(ctx context.Context, req *grantRequest) (done, error) {
	return doneAfter(h.member.Accounts.UserGrantRole(ctx,
		&pb.AuthUserGrantRoleRequest{User: req.User, Role: req.Role}))
}

func (h *handler) revokeRole(ctx context.Context, req *grantRequest) (done, error) {
	return doneAfter(h.member.Accounts.UserRevokeRole(ctx,
		&pb.AuthUserRevokeRoleRequest{Name: req.User, Role: req.Role}))
}

type permissionRequest struct {
	roleRequest
	permission
}

func (h *handler) grantPermission(ctx context.Context, req *permissionRequest) (done, error) {
	kind, known := authpb.Permission_Type_value[req.Type]
	if !known {
		return done{}, badRequest(fmt.Sprintf(
			"unknown permType %q: expected READ, WRITE or READWRITE", req.Type))
	}
	return doneAfter(h.member.Accounts.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
		Name: req.Role, Perm: &authpb.Permission{
			PermType: authpb.Permission_Type(kind), Key: req.Key, RangeEnd: req.End,
		},
	}))
}

func (h *handler) revokePermission(ctx context.Context, req *permissionRequest) (done, error) {
	return doneAfter(h.member.Accounts.RoleRevokePermission(ctx,
		&pb.AuthRoleRevokePermissionRequest{Role: req.Role, Key: req.Key, RangeEnd: req.End}))
}

func (h *handler) enableAuth(ctx context.Context, _ *struct{}) (done, error) {
	return doneAfter(h.member.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{}))
}

func (h *handler) disableAuth(ctx context.Context, _ *struct{}) (done, error) {
	return doneAfter(h.member.Accounts.AuthDisable(ctx, &pb.AuthDisableRequest{}))
}
