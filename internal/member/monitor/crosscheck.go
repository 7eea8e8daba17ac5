package monitor

import (
	"context"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

// CrossCheck is what a client has learned at the client URLs of the members that a ClusterView
// lists as unreachable. With it, the view has the same facts as "kvorum status".
type CrossCheck struct {
	// Members holds the OwnView of those that have responded.
	Members []MemberView `json:"members"`
	// Conclusive is set if the client is able to reach the members, so that the others are down.
	Conclusive bool `json:"conclusive"`
}

// OwnView returns this member's status with its facts. It performs no authorization.
func (s *Service) OwnView(ctx context.Context) MemberView {
	ctx, cancel := context.WithTimeout(ctx, ViewTimeout)
	defer cancel()
	return s.ownView(ctx, true)
}

// With returns a copy of v that includes a client's results, and has its health assessed.
func (v ClusterView) With(check CrossCheck) ClusterView {
	facts := v.Facts
	v.Members, facts.Root.Members = slices.Clone(v.Members), slices.Clone(facts.Root.Members)
	for i, m := range v.Members {
		if m.Role != RoleUnknown {
			continue
		}
		known := &facts.Root.Members[i]
		found := slices.IndexFunc(check.Members,
			func(own MemberView) bool { return own.ID == m.ID && own.Facts != nil })
		switch {
		case found >= 0:
			own := check.Members[found]
			*known = *own.Facts
			known.ID, known.Learner, known.Joining = m.ID, m.Learner, m.AutoPromote
			own.Learner, own.AutoPromote, own.Replaces = m.Learner, m.AutoPromote, m.Replaces
			own.Facts, own.Direct = nil, true
			v.Members[i] = own
		case !check.Conclusive && !m.hasExited():
			*known = known.Unconfirmed()
		}
	}
	fillLag(v.Members)
	v.Health = health.Present(facts)
	return v
}

// hasExited reports whether the member's machine has refused the connection. gRPC passes on only
// the text of that error.
func (v MemberView) hasExited() bool { return strings.Contains(v.Error, "refused") }
