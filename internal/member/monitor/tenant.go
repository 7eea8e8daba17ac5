package monitor

import (
	"context"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/auth"
)

// Withheld replaces a text that could show the machine's paths or resources to a tenant.
const Withheld = "the operator of the root has the details"

// forCaller is like forClients, but also hides what requires the root role.
func (s *Service) forCaller(ctx context.Context, m health.Member) health.Member {
	if !s.isAdmin(ctx) {
		m.Redact()
	}
	return s.forClients(m)
}

// isAdmin reports whether the caller has the root role. Unlike RequireAdmin, it audits no denial.
func (s *Service) isAdmin(ctx context.Context) bool {
	_, err := s.Auth.AllowCaller(ctx, auth.CallerFrom(ctx), (*auth.State).RequireAdmin)
	return err == nil
}

// forClients returns the facts that the member's own clients may see.
func (s *Service) forClients(m health.Member) health.Member {
	if !s.Local.Policy.HidesMachine {
		return m
	}
	for i := range m.Observed {
		o := &m.Observed[i]
		if o.Detail != "" && !o.HasDetailForTenants() {
			o.Detail = Withheld
		}
	}
	m.HideLocations(Withheld, "the root's witness location")
	return m
}

// hideMachine removes from a view what a tenant may not see.
func (s *Service) hideMachine(v MemberView) MemberView {
	if s.Local.Policy.HidesMachine {
		v.DataDir, v.Disk.FreeBytes, v.Disk.TotalBytes = "", 0, 0
		if v.Archive != nil && v.Archive.Problem != "" {
			v.Archive.Problem = Withheld
		}
	}
	return v
}
