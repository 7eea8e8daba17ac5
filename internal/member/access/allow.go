package access

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
)

// Access records the auth revision at which a read was authorized.
type Access struct {
	authorizer *Authorizer
	revision   uint64 // 0 if no check was made
}

// Validate returns auth.ErrOldRevision if users or roles have changed since the check. The data may
// then have been read after the permission was lost.
func (a Access) Validate() error {
	if a.revision != 0 && a.revision != a.authorizer.store.Auth().Revision() {
		return auth.ErrOldRevision
	}
	return nil
}

// Allow authenticates the caller in ctx and runs check against this member's auth state. Every
// method that an API can reach must call Allow, one of its variants, or the server's Begin before
// it responds.
func (a *Authorizer) Allow(
	ctx context.Context, check func(*auth.State, auth.Identity) error,
) (Access, error) {
	access, err := a.AllowCaller(ctx, auth.CallerFrom(ctx), check)
	return access, a.reportDenial(ctx, err)
}

// AllowCaller is like Allow for an explicit caller. It does not report a denial.
func (a *Authorizer) AllowCaller(
	ctx context.Context, c auth.Caller, check func(*auth.State, auth.Identity) error,
) (Access, error) {
	who, table, err := a.identifyBlocking(ctx, c)
	if !table.Enabled() && !errors.Is(err, ErrUnconfirmed) {
		return Access{authorizer: a}, nil
	}
	if err == nil {
		err = check(table, who)
		a.logUnknownUser(c, who, err)
	}
	return Access{a, who.Revision}, err
}

// AllowNow is like AllowCaller, but returns ErrWouldBlock instead of blocking.
func (a *Authorizer) AllowNow(
	c auth.Caller, check func(*auth.State, auth.Identity) error,
) (Access, error) {
	if a.Unconfirmed() {
		return Access{authorizer: a}, ErrWouldBlock
	}
	table := a.store.Auth()
	if !table.Enabled() {
		return Access{authorizer: a}, nil
	}
	who, err := a.identify(c, table)
	if err == nil {
		err = check(table, who)
		a.logUnknownUser(c, who, err)
	}
	return Access{a, who.Revision}, err
}

// MayExecute returns the permission check for a request.
func (a *Authorizer) MayExecute(req proto.Message) func(*auth.State, auth.Identity) error {
	return func(table *auth.State, who auth.Identity) error {
		return command.OperationOf(req).Authorize(table, who, a.store)
	}
}

// MayRenew returns the permission check for renewing a lease.
func (a *Authorizer) MayRenew(lease int64) func(*auth.State, auth.Identity) error {
	return func(table *auth.State, who auth.Identity) error {
		return table.WriteLease(who, lease, a.store)
	}
}

// RequireUser accepts any authenticated user.
func (a *Authorizer) RequireUser(ctx context.Context) error {
	_, err := a.Allow(ctx, (*auth.State).RequireUser)
	return err
}

// RequireProbe accepts any authenticated user, and a trusted client certificate whose common name
// is not a user. Installers check members with such a certificate, as kubeadm does.
func (a *Authorizer) RequireProbe(ctx context.Context) error {
	c := auth.CallerFrom(ctx)
	byCertificate := !c.HasToken && !c.HasPassword
	_, err := a.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		if byCertificate && who.User != "" {
			return nil
		}
		return table.RequireUser(who)
	})
	return err
}

// RequireAdmin accepts users with the root role.
func (a *Authorizer) RequireAdmin(ctx context.Context) error {
	_, err := a.Allow(ctx, (*auth.State).RequireAdmin)
	return err
}

// IsAdmin reports whether the caller has authenticated as a user with the root role. Unlike
// RequireAdmin, it rejects every caller while authentication is disabled.
func (a *Authorizer) IsAdmin(ctx context.Context) bool {
	who, table, err := a.identifyBlocking(ctx, auth.CallerFrom(ctx))
	return err == nil && table.Enabled() && table.RequireAdmin(who) == nil
}

// MayReadLeases requires read permission on the keys of all leases, as etcd does.
func (a *Authorizer) MayReadLeases(table *auth.State, who auth.Identity) error {
	if err := table.RequireUser(who); err != nil || table.RequireAdmin(who) == nil {
		return err
	}
	for _, l := range a.store.Leases() {
		if err := table.ReadLease(who, int64(l.ID), a.store); err != nil {
			return err
		}
	}
	return nil
}

// MayReadKeys requires read permission on each of the keys.
func MayReadKeys(table *auth.State, who auth.Identity, keys [][]byte) error {
	for _, key := range keys {
		if err := table.ReadKeys(who, key, nil); err != nil {
			return err
		}
	}
	return nil
}
