package admincmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// policy is the users, roles and prefix quotas of a cluster or of a file. A map is nil if the file
// lacks that section, or if the cluster is etcd, which has no quotas.
type policy struct {
	// users has the roles of each user.
	users map[string][]string
	// roles omits the role root, which is built in.
	roles map[string][]permission
	// quotas has the limits of each prefix.
	quotas map[string]limits
	// endsInValue is set for a file whose last value may be cut off.
	endsInValue bool
}

// keyRange is a key and a range end of the etcd API.
type keyRange struct{ key, end string }

type permission struct {
	keyRange
	access accessSet
}

// accessSet is a set of readAccess and writeAccess.
type accessSet int

const (
	readAccess accessSet = 1 << iota
	writeAccess
)

var accessTypes = map[accessSet]authpb.Permission_Type{
	readAccess: authpb.Permission_READ, writeAccess: authpb.Permission_WRITE,
	readAccess | writeAccess: authpb.Permission_READWRITE,
}

// accessTo returns what a role permits for exactly the range r. etcd can store a range twice.
func accessTo(role []permission, r keyRange) (access accessSet) {
	for _, p := range role {
		if p.keyRange == r {
			access |= p.access
		}
	}
	return access
}

// limits is a quota. As in the API, 0 means no limit, and a quota without limits does not exist.
type limits struct{ keys, bytes int64 }

// policyClient sends requests, each with its own timeout.
type policyClient struct {
	conn     *client.Client
	timeout  time.Duration
	progress *terminal.Progress
}

func callAuth[Req, Resp any](
	ctx context.Context, c policyClient,
	call func(pb.AuthClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return client.AuthRequest(ctx, c.conn, call, req)
}

var errPolicyChanged = errors.New("another client changed the users or roles in the meantime; " +
	"run the command again")

// read returns the policy of the cluster, and the auth revision at which it was complete.
func (c policyClient) read(ctx context.Context) (policy, *pb.AuthStatusResponse, error) {
	defer c.progress.End()
	state, err := callAuth(ctx, c, pb.AuthClient.AuthStatus, &pb.AuthStatusRequest{})
	var p policy
	if err == nil {
		p.users, err = c.readUsers(ctx)
	}
	if err == nil {
		p.roles, err = c.readRoles(ctx)
	}
	if err == nil {
		p.quotas, err = c.readQuotas(ctx)
	}
	if err != nil {
		return p, nil, fmt.Errorf("read the users, roles and quotas: %w", err)
	}
	return p, state, c.checkUnchanged(ctx, state)
}

func (c policyClient) checkUnchanged(ctx context.Context, old *pb.AuthStatusResponse) error {
	now, err := callAuth(ctx, c, pb.AuthClient.AuthStatus, &pb.AuthStatusRequest{})
	switch {
	case err != nil:
		return fmt.Errorf("read the auth revision: %w", err)
	case now.AuthRevision != old.AuthRevision, now.Enabled != old.Enabled:
		return errPolicyChanged
	}
	return nil
}

func (c policyClient) readUsers(ctx context.Context) (map[string][]string, error) {
	list, err := callAuth(ctx, c, pb.AuthClient.UserList, &pb.AuthUserListRequest{})
	if err != nil {
		return nil, err
	}
	users := map[string][]string{}
	for i, name := range list.Users {
		c.progress.Show("%d of %d users read", i, len(list.Users))
		user, err := callAuth(ctx, c, pb.AuthClient.UserGet, &pb.AuthUserGetRequest{Name: name})
		if err != nil {
			return nil, fmt.Errorf("user %q: %w", name, err)
		}
		users[name] = user.Roles
	}
	return users, nil
}

func (c policyClient) readRoles(ctx context.Context) (map[string][]permission, error) {
	list, err := callAuth(ctx, c, pb.AuthClient.RoleList, &pb.AuthRoleListRequest{})
	if err != nil {
		return nil, err
	}
	roles := map[string][]permission{}
	for i, name := range list.Roles {
		if name == auth.Root {
			continue
		}
		c.progress.Show("%d of %d roles read", i, len(list.Roles))
		role, err := callAuth(ctx, c, pb.AuthClient.RoleGet, &pb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return nil, fmt.Errorf("role %q: %w", name, err)
		}
		roles[name] = nil
		for _, p := range role.Perm {
			keys := keyRange{string(p.Key), string(p.RangeEnd)}
			roles[name] = append(roles[name], permission{keys, accessOf(p.PermType)})
		}
	}
	return roles, nil
}

// accessOf returns no access for an unknown type, as the members do.
func accessOf(permissionType authpb.Permission_Type) accessSet {
	for access, t := range accessTypes {
		if t == permissionType {
			return access
		}
	}
	return 0
}

func (c policyClient) readQuotas(ctx context.Context) (map[string]limits, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	list, err := c.conn.QuotaList(ctx, &keyspb.QuotaListRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	quotas := map[string]limits{}
	for _, q := range list.GetQuotas() {
		quotas[string(q.Prefix)] = limits{q.MaxKeys, q.MaxBytes}
	}
	return quotas, err
}
