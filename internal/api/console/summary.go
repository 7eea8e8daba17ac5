package console

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/monitor"
)

// clusterSummary is the response of membersPath: the cluster information that every user may see.
type clusterSummary struct {
	// Asked is the ID of the responding member.
	Asked string `json:"asked"`
	// Revision is that member's current revision.
	Revision int64 `json:"revision"`
	// Majority is set if that member has a quorum, so that writes and linearizable reads work.
	Majority bool            `json:"majority"`
	Members  []memberAddress `json:"members"`
	// Alarms lists the active alarms. Writes are rejected while there are any.
	Alarms []monitor.AlarmView `json:"alarms"`
	// Rejecting is the number of members that reject writes for a reason of their own.
	Rejecting int `json:"rejecting_members,omitempty"`
	// RejectingQuotas holds the readable prefixes of the quotas that are rejecting writes.
	RejectingQuotas [][]byte `json:"rejecting_quotas,omitempty"`
	// LogicalClusters is set if the cluster has ever been a root.
	LogicalClusters bool           `json:"logical_clusters,omitempty"`
	Verdict         health.Verdict `json:"verdict"`
}

type memberAddress struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	ClientURLs []string `json:"client_urls"`
}

func (h *handler) summary(q *query) (any, error) {
	if err := h.member.Auth.RequireUser(q.r.Context()); err != nil {
		return nil, err
	}
	view, err := h.views.getPromptly(q.r.Context())
	if err != nil {
		return nil, err // the client has disconnected
	}
	out := clusterSummary{
		Asked: view.Asked, Majority: view.Health.Serving && view.Leader != "",
		Members: []memberAddress{},
		Alarms:  append([]monitor.AlarmView{}, view.Alarms...), Revision: h.member.Local.Revision(),
		LogicalClusters: view.LogicalClusters,
	}
	name := view.Asked
	for _, m := range view.Members {
		if m.ID == view.Asked {
			name = cmp.Or(m.Name, m.ID)
		}
		out.Members = append(out.Members, memberAddress{m.ID, m.Name, m.ClientURLs})
		if m.Rejecting != "" {
			out.Rejecting++
		}
	}
	out.RejectingQuotas, err = h.readableQuotas(q.r.Context(), view.RejectingQuotas)
	out.Verdict = out.verdict(name)
	return out, err
}

// readableQuotas returns those prefixes of the rejecting quotas that the caller may see.
func (h *handler) readableQuotas(ctx context.Context, rejecting [][]byte) ([][]byte, error) {
	if len(rejecting) == 0 {
		return nil, nil
	}
	readable, err := h.member.Keys.QuotaList(ctx, &keyspb.QuotaListRequest{Serializable: true})
	if err != nil {
		return nil, err
	}
	var prefixes [][]byte
	// The quota of all keys affects every user, and its prefix reveals nothing.
	if len(rejecting[0]) == 0 {
		prefixes = [][]byte{{}}
	}
	for _, quota := range readable.Quotas {
		if quota.Rejecting && len(quota.Prefix) > 0 {
			prefixes = append(prefixes, quota.Prefix)
		}
	}
	return prefixes, nil
}

// alarmReasons explains the alarms to users who cannot see the findings.
var alarmReasons = map[string]string{
	"NOSPACE": "the storage quota is exceeded",
	"CORRUPT": "the members have inconsistent data",
}

// verdict tells a user without the root role what works through the member with the given name.
func (s clusterSummary) verdict(name string) health.Verdict {
	const signIn = " Sign in as a user with the root role to see how to fix this."
	v := health.Verdict{Severity: health.Critical}
	switch {
	case !s.Majority:
		v.Text = name + " has no quorum: it is partitioned, or the other members are down. " +
			"Writes through it fail, and reads may be stale."
	case len(s.Alarms) > 0:
		alarm := s.Alarms[0].Alarm
		v.Text = "Writes are rejected: " + cmp.Or(alarmReasons[alarm], alarm) + "." + signIn
	case s.Rejecting > 0:
		v.Text = fmt.Sprintf("%d of %d members reject writes.%s",
			s.Rejecting, len(s.Members), signIn)
	case len(s.RejectingQuotas) > 0:
		v.Finding = &health.Finding{Code: health.PrefixQuota} // the page names the prefixes
	default:
		return health.Verdict{Text: "Reads and writes are available."}
	}
	return v
}
