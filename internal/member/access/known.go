package access

import (
	"context"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// KnownAccounts lists the users and roles in one member's local state, sorted by name.
type KnownAccounts struct {
	// Enabled reports whether authentication is enabled.
	Enabled bool
	Users   []KnownUser
	Roles   []KnownRole
}

// KnownUser is a user with its roles.
type KnownUser struct {
	Name  string
	Roles []string
}

// KnownRole is a role with its permissions.
type KnownRole struct {
	Name        string
	Permissions []*authpb.Permission
}

// KeyRange is a range of keys covered by a permission.
type KeyRange = auth.KeyRange

// AllowedKeys lists the key ranges that a caller may read and write; see auth.State.
type AllowedKeys struct{ Read, Write []KeyRange }

// AllowedKeys returns the key ranges that the caller may read and write. It does not need a quorum.
func (a *Authorizer) AllowedKeys(ctx context.Context) (allowed AllowedKeys, err error) {
	table, caller, access, err := a.Identify(ctx)
	if err != nil {
		return AllowedKeys{}, err
	}
	if allowed.Read, allowed.Write, err = table.KeysOf(caller); err != nil {
		return AllowedKeys{}, err
	}
	return allowed, access.Validate()
}

// Identify returns the current auth state and the caller's identity in it.
func (a *Authorizer) Identify(ctx context.Context) (
	table *auth.State, caller auth.Identity, access Access, err error,
) {
	table = a.store.Auth()
	access, err = a.Allow(ctx, func(now *auth.State, who auth.Identity) error {
		table, caller = now, who
		return nil
	})
	return table, caller, access, err
}

// KnownAccounts returns the users and roles that the caller may see: all of them for root or when
// authentication is disabled, otherwise only the caller's own. It does not need a quorum.
func (a *Authorizer) KnownAccounts(ctx context.Context) (KnownAccounts, error) {
	table, caller, access, err := a.Identify(ctx)
	if err != nil {
		return KnownAccounts{}, err
	}
	out := KnownAccounts{Enabled: table.Enabled()}
	for _, name := range table.Users() {
		if roles, err := table.RolesOf(name); err == nil && table.ReadUser(caller, name) == nil {
			out.Users = append(out.Users, KnownUser{name, roles})
		}
	}
	for _, name := range table.Roles() {
		allowed, err := table.PermissionsOf(name)
		if err == nil && table.ReadRole(caller, name) == nil {
			out.Roles = append(out.Roles, KnownRole{name, allowed})
		}
	}
	return out, access.Validate()
}

// RequireReader returns nil if the caller may read the range. key and end are interpreted as in a
// RangeRequest.
func (a *Authorizer) RequireReader(ctx context.Context, key, end []byte) error {
	_, err := a.Allow(ctx, MayRead(key, end))
	return err
}

// MayRead returns the permission check for reading a range, given as in a RangeRequest.
func MayRead(key, end []byte) func(*auth.State, auth.Identity) error {
	return func(table *auth.State, who auth.Identity) error { return table.ReadKeys(who, key, end) }
}
