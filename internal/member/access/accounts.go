package access

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
)

// Accounts implements etcd's Auth service, which manages users and roles. It is safe for concurrent
// use.
type Accounts struct {
	pb.UnsafeAuthServer // a missing method is a compile error

	// CheckDisable, if set before the first request, can reject AuthDisable.
	CheckDisable func(context.Context) error

	authorizer *Authorizer
	write      func(ctx context.Context, req *pb.InternalRaftRequest) (proto.Message, error)
	header     func() *pb.ResponseHeader
	within     func(ctx context.Context) (context.Context, context.CancelFunc)
}

// NewAccounts returns the Accounts for an Authorizer. write proposes a command on behalf of the
// caller in ctx, header returns a response header, and within applies the request timeout.
func NewAccounts(
	a *Authorizer, write func(context.Context, *pb.InternalRaftRequest) (proto.Message, error),
	header func() *pb.ResponseHeader,
	within func(context.Context) (context.Context, context.CancelFunc),
) *Accounts {
	return &Accounts{authorizer: a, write: write, header: header, within: within}
}

func write[R proto.Message](
	ctx context.Context, a *Accounts, req *pb.InternalRaftRequest,
) (R, error) {
	var none R
	answer, err := a.write(ctx, req)
	if err != nil {
		return none, err
	}
	resp, ok := answer.(R)
	if !ok {
		return none, fmt.Errorf("unexpected state machine result of type %T", answer)
	}
	return resp, nil
}

// maxAuthenticateAttempts limits how often a password is checked again because users or roles
// changed concurrently.
const maxAuthenticateAttempts = 8

// readAuth returns the auth state after a linearizable read barrier, and checks that the caller may
// make the request.
func (a *Accounts) readAuth(ctx context.Context, req *pb.InternalRaftRequest) (*auth.State, error) {
	if err := a.authorizer.catchUp(ctx); err != nil {
		return nil, err
	}
	who, table, err := a.authorizer.identifyBlocking(ctx, auth.CallerFrom(ctx))
	if err != nil {
		return nil, a.authorizer.reportDenial(ctx, err)
	}
	err = command.OperationOf(req).Authorize(table, who, nil)
	return table, a.authorizer.reportDenial(ctx, err)
}

// AuthEnable enables authentication.
func (a *Accounts) AuthEnable(
	ctx context.Context, req *pb.AuthEnableRequest,
) (*pb.AuthEnableResponse, error) {
	return write[*pb.AuthEnableResponse](ctx, a, &pb.InternalRaftRequest{AuthEnable: req})
}

// AuthDisable disables authentication.
func (a *Accounts) AuthDisable(
	ctx context.Context, req *pb.AuthDisableRequest,
) (*pb.AuthDisableResponse, error) {
	if a.CheckDisable != nil {
		if err := a.CheckDisable(ctx); err != nil {
			return nil, err
		}
	}
	return write[*pb.AuthDisableResponse](ctx, a, &pb.InternalRaftRequest{AuthDisable: req})
}

// AuthStatus reports whether authentication is enabled. It requires no permission.
func (a *Accounts) AuthStatus(
	ctx context.Context, req *pb.AuthStatusRequest,
) (*pb.AuthStatusResponse, error) {
	table, err := a.readAuth(ctx, &pb.InternalRaftRequest{AuthStatus: req})
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{
		Header: a.header(), Enabled: table.Enabled(), AuthRevision: table.Revision(),
	}, nil
}

// Authenticate checks a user's password and issues a token. The password is checked outside the
// apply goroutine and never leaves this member.
func (a *Accounts) Authenticate(
	ctx context.Context, req *pb.AuthenticateRequest,
) (*pb.AuthenticateResponse, error) {
	return a.authenticate(ctx, req, a.authorizer.jwt)
}

// SignIn is like Authenticate, but always returns a simple token, which SignOut can revoke, even if
// the member is configured to issue JSON Web Tokens.
func (a *Accounts) SignIn(ctx context.Context, user, password string) (token string, err error) {
	resp, err := a.authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password}, nil)
	return resp.GetToken(), err
}

// ErrNotRevocable is returned by SignOut for anything but a simple token.
var ErrNotRevocable = errors.New("only a simple token can be revoked")

// SignOut revokes a token on all members, which ends the streams that were opened with it. Any
// authenticated user who knows the token may revoke it. The caller may authenticate with that token
// or with other credentials, because a token that has expired on this member may still be valid on
// others.
func (a *Accounts) SignOut(ctx context.Context, token string) error {
	if _, ok := auth.TokenIndex(token); !ok {
		return ErrNotRevocable
	}
	ctx, cancel := a.within(ctx)
	defer cancel()
	var user string
	_, err := a.authorizer.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		user = who.User
		return table.RequireUser(who)
	})
	if err != nil || user == "" { // no token is valid while authentication is disabled
		return err
	}
	_, err = a.write(auth.Internal(ctx), auth.RevokeRequest(user, token))
	a.authorizer.loggedIn(ctx, "SignOut", user, err)
	return err
}

// authenticate checks a password and issues a token: a simple one if jwt is nil.
func (a *Accounts) authenticate(
	ctx context.Context, req *pb.AuthenticateRequest, jwt *auth.JWT,
) (_ *pb.AuthenticateResponse, err error) {
	ctx, cancel := a.within(ctx)
	defer cancel()
	defer func() {
		if IsLoginFailure(err) {
			a.authorizer.logFailure(auth.CallerFrom(ctx).Client, req.Name)
		}
		if !errors.Is(err, auth.ErrNotEnabled) {
			a.authorizer.loggedIn(ctx, "Authenticate", a.authorizer.ExistingUser(req.Name), err)
		}
	}()
	if err := a.authorizer.catchUp(ctx); err != nil {
		return nil, err
	}
	var matched []byte // a change of other users or of roles does not require bcrypt again
	for range maxAuthenticateAttempts {
		table := a.authorizer.store.Auth()
		hash, err := table.PasswordHash(req.Name)
		if err != nil {
			return nil, err
		}
		if matched == nil || !bytes.Equal(hash, matched) {
			if err := a.authorizer.passwords.Compare(ctx, hash, req.Password); err != nil {
				return nil, err
			}
			matched = hash
		}
		resp, err := a.issue(ctx, req.Name, table, jwt)
		if err != nil {
			return nil, err
		}
		if a.authorizer.store.Auth().Revision() == table.Revision() {
			return resp, nil
		}
	}
	return nil, auth.ErrOldRevision
}

// issue creates a token for a user whose password has been checked against table.
func (a *Accounts) issue(
	ctx context.Context, user string, table *auth.State, jwt *auth.JWT,
) (*pb.AuthenticateResponse, error) {
	if jwt != nil { // a JWT is self-contained and needs no replication
		token, err := jwt.Issue(auth.Identity{
			User: user, Revision: table.Revision(), PasswordID: table.PasswordID(user),
		})
		if err != nil {
			return nil, err
		}
		return &pb.AuthenticateResponse{Header: a.header(), Token: token}, nil
	}
	return write[*pb.AuthenticateResponse](auth.Internal(ctx), a, &pb.InternalRaftRequest{
		Authenticate: &pb.InternalAuthenticateRequest{
			Name: user, SimpleToken: auth.NewTokenPrefix(),
		},
	})
}

// hash returns the password hash in the encoding that the Raft log uses.
func (a *Accounts) hash(ctx context.Context, password string) (string, error) {
	b, err := a.authorizer.passwords.Hash(ctx, password)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(b), nil
}

// rehash is like hash, but returns the user's current hash if the password is the same. A new salt
// would end the user's streams; see StreamAccess.
func (a *Accounts) rehash(ctx context.Context, user, password string) (string, error) {
	// For other callers than root, the duration would reveal whether the password is correct.
	_, err := a.authorizer.AllowCaller(ctx, auth.CallerFrom(ctx), (*auth.State).RequireAdmin)
	if err == nil {
		current, _ := a.authorizer.store.Auth().PasswordHash(user) // nil without a password
		if a.authorizer.passwords.IsCurrent(ctx, current, password) {
			return base64.StdEncoding.EncodeToString(current), nil
		}
	}
	return a.hash(ctx, password)
}

// HashPassword returns the hash that UserAdd would store.
func (a *Authorizer) HashPassword(ctx context.Context, password string) ([]byte, error) {
	return a.passwords.Hash(ctx, password)
}

// UserAdd adds a user.
func (a *Accounts) UserAdd(
	ctx context.Context, req *pb.AuthUserAddRequest,
) (*pb.AuthUserAddResponse, error) {
	add := &pb.AuthUserAddRequest{Name: req.Name, Options: req.Options}
	if !req.Options.GetNoPassword() {
		var err error
		if add.HashedPassword, err = a.hash(ctx, req.Password); err != nil {
			return nil, err
		}
	}
	return write[*pb.AuthUserAddResponse](ctx, a, &pb.InternalRaftRequest{AuthUserAdd: add})
}

// UserDelete deletes a user and invalidates the user's tokens.
func (a *Accounts) UserDelete(
	ctx context.Context, req *pb.AuthUserDeleteRequest,
) (*pb.AuthUserDeleteResponse, error) {
	return write[*pb.AuthUserDeleteResponse](ctx, a,
		&pb.InternalRaftRequest{AuthUserDelete: req})
}

// UserChangePassword changes a user's password and invalidates the user's tokens.
func (a *Accounts) UserChangePassword(
	ctx context.Context, req *pb.AuthUserChangePasswordRequest,
) (*pb.AuthUserChangePasswordResponse, error) {
	change := &pb.AuthUserChangePasswordRequest{Name: req.Name, HashedPassword: req.HashedPassword}
	if req.Password != "" {
		var err error
		if change.HashedPassword, err = a.rehash(ctx, req.Name, req.Password); err != nil {
			return nil, err
		}
	}
	resp, err := write[*pb.AuthUserChangePasswordResponse](ctx, a,
		&pb.InternalRaftRequest{AuthUserChangePassword: change})
	// After the write, this member has applied the entry that created the user.
	if err == nil && ctx.Value(requirePasswordKey{}) != nil && a.hasNoPassword(req.Name) {
		return nil, auth.ErrNoPasswordUser
	}
	return resp, err
}

type requirePasswordKey struct{}

// RequirePassword makes UserChangePassword return auth.ErrNoPasswordUser for a user who was added
// without a password. Otherwise it succeeds as in etcd, although it discards the password.
func RequirePassword(ctx context.Context) context.Context {
	return context.WithValue(ctx, requirePasswordKey{}, true)
}

func (a *Accounts) hasNoPassword(name string) bool {
	for _, u := range a.authorizer.store.Auth().Table().Users {
		if string(u.Name) == name {
			return u.Options.GetNoPassword()
		}
	}
	return false
}

// UserGrantRole grants a role to a user.
func (a *Accounts) UserGrantRole(
	ctx context.Context, req *pb.AuthUserGrantRoleRequest,
) (*pb.AuthUserGrantRoleResponse, error) {
	return write[*pb.AuthUserGrantRoleResponse](ctx, a,
		&pb.InternalRaftRequest{AuthUserGrantRole: req})
}

// UserRevokeRole revokes a role from a user.
func (a *Accounts) UserRevokeRole(
	ctx context.Context, req *pb.AuthUserRevokeRoleRequest,
) (*pb.AuthUserRevokeRoleResponse, error) {
	return write[*pb.AuthUserRevokeRoleResponse](ctx, a,
		&pb.InternalRaftRequest{AuthUserRevokeRole: req})
}

// UserGet returns the roles of a user.
func (a *Accounts) UserGet(
	ctx context.Context, req *pb.AuthUserGetRequest,
) (*pb.AuthUserGetResponse, error) {
	table, err := a.readAuth(ctx, &pb.InternalRaftRequest{AuthUserGet: req})
	if err != nil {
		return nil, err
	}
	roles, err := table.RolesOf(req.Name)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserGetResponse{Header: a.header(), Roles: roles}, nil
}

// UserList returns all users.
func (a *Accounts) UserList(
	ctx context.Context, req *pb.AuthUserListRequest,
) (*pb.AuthUserListResponse, error) {
	table, err := a.readAuth(ctx, &pb.InternalRaftRequest{AuthUserList: req})
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserListResponse{Header: a.header(), Users: table.Users()}, nil
}

// RoleAdd adds a role.
func (a *Accounts) RoleAdd(
	ctx context.Context, req *pb.AuthRoleAddRequest,
) (*pb.AuthRoleAddResponse, error) {
	return write[*pb.AuthRoleAddResponse](ctx, a, &pb.InternalRaftRequest{AuthRoleAdd: req})
}

// RoleDelete deletes a role and revokes it from all users.
func (a *Accounts) RoleDelete(
	ctx context.Context, req *pb.AuthRoleDeleteRequest,
) (*pb.AuthRoleDeleteResponse, error) {
	return write[*pb.AuthRoleDeleteResponse](ctx, a,
		&pb.InternalRaftRequest{AuthRoleDelete: req})
}

// RoleGrantPermission lets a role read or write a range of keys.
func (a *Accounts) RoleGrantPermission(
	ctx context.Context, req *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	return write[*pb.AuthRoleGrantPermissionResponse](ctx, a,
		&pb.InternalRaftRequest{AuthRoleGrantPermission: req})
}

// RoleRevokePermission removes a permission from a role.
func (a *Accounts) RoleRevokePermission(
	ctx context.Context, req *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	return write[*pb.AuthRoleRevokePermissionResponse](ctx, a,
		&pb.InternalRaftRequest{AuthRoleRevokePermission: req})
}

// RoleGet returns the permissions of a role.
func (a *Accounts) RoleGet(
	ctx context.Context, req *pb.AuthRoleGetRequest,
) (*pb.AuthRoleGetResponse, error) {
	table, err := a.readAuth(ctx, &pb.InternalRaftRequest{AuthRoleGet: req})
	if err != nil {
		return nil, err
	}
	perms, err := table.PermissionsOf(req.Role)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleGetResponse{Header: a.header(), Perm: perms}, nil
}

// RoleList returns all roles.
func (a *Accounts) RoleList(
	ctx context.Context, req *pb.AuthRoleListRequest,
) (*pb.AuthRoleListResponse, error) {
	table, err := a.readAuth(ctx, &pb.InternalRaftRequest{AuthRoleList: req})
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleListResponse{Header: a.header(), Roles: table.Roles()}, nil
}
