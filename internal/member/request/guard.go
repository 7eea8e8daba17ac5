package request

import (
	"context"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/audit"
)

// Guard authorizes and audits callers. Every method of a service that an API can reach authorizes
// its caller before it responds, either through a Pipeline or with a Guard.
type Guard struct {
	*access.Authorizer
	// Audit is nil if there is no audit log.
	Audit *audit.Auditor
	// Unguarded returns the requests that this member serves without credentials.
	Unguarded func() auth.Unguarded
}

// RequireUserUnless accepts any authenticated user, or any caller if the request is unguarded.
func (g *Guard) RequireUserUnless(ctx context.Context, unguarded bool) error {
	if unguarded {
		return nil
	}
	return g.RequireUser(ctx)
}

// RequireProbeUnless is like RequireUserUnless, for the requests with which a probe checks a
// member; see access.Authorizer.RequireProbe.
func (g *Guard) RequireProbeUnless(ctx context.Context, unguarded bool) error {
	if unguarded {
		return nil
	}
	return g.RequireProbe(ctx)
}

// BeginAdmin starts an administrative operation, which requires the root role. Unless it returns an
// error, the caller must defer end with the address of its own error. arguments are pairs of a name
// and a value for the audit log.
func (g *Guard) BeginAdmin(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	end, err = g.Audit.Begin(ctx, operation, arguments...)
	if err != nil {
		return nil, err
	}
	_, err = g.AllowCaller(ctx, auth.CallerFrom(ctx), (*auth.State).RequireAdmin)
	if err != nil {
		end(&err)
	}
	return end, err
}
