package kvorum

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kvorum/kvorum/replica"
)

// Finding is a problem that "kvorum status" would report.
type Finding struct {
	// Code is the stable name of the condition, such as "member_unreachable".
	Code string
	// Severity is "critical" if requests fail or data is at risk, "error" if redundancy or a
	// safeguard is missing, and otherwise "warning".
	Severity string
	// Member is the name of the affected member, or empty.
	Member string
	// Message and Remedy are human-readable.
	Message, Remedy string
	// Command, if set, is a shell command that applies the remedy or investigates the problem.
	Command string
}

// Findings queries all members, and returns the problems of the cluster, with the most severe
// first. It needs neither a quorum nor credentials. It fails if ctx is done or the member has
// stopped.
func (m *Member) Findings(ctx context.Context) ([]Finding, error) {
	select {
	case <-m.Done():
		return nil, fmt.Errorf("kvorum: %w", cmp.Or(m.Err(), replica.ErrStopped))
	default:
	}
	var all []Finding
	for _, f := range m.node.Health(ctx).Findings {
		all = append(all, Finding{
			Code: string(f.Code), Severity: string(f.Severity), Member: f.Member,
			Message: f.Message, Remedy: f.Remedy, Command: f.Command,
		})
	}
	if err := ctx.Err(); err != nil { // an interrupted query does not show that a member is down
		return nil, err
	}
	return all, nil
}
