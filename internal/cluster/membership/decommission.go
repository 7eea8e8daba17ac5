package membership

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// decommissionInterval is the interval of the check for decommissioned members.
const decommissionInterval = 10 * time.Second

// RemoveDecommissioned removes unresponsive members that have been permanently decommissioned. The
// callback gone returns a function that identifies such members by name. Members that still respond
// are expected to remove themselves. RemoveDecommissioned runs on the leader until ctx is done.
func (k Manager) RemoveDecommissioned(
	ctx context.Context, gone func(context.Context) (func(name string) bool, error),
) {
	tick := time.Tick(decommissionInterval)
	for wait.On(ctx, tick) {
		silent := k.unresponsive(ctx)
		if len(silent) == 0 {
			continue
		}
		isGone, err := gone(ctx)
		if err != nil {
			if ctx.Err() == nil {
				k.Logger.Warn("failed to check whether unreachable members were scaled down",
					"error", err)
			}
			continue
		}
		for _, id := range silent {
			m, found := k.MemberTable().Lookup(id)
			if !found || !isGone(nameOf(m)) {
				continue
			}
			if _, err := k.Remove(ctx, id); err != nil {
				k.Logger.Warn("failed to remove a scaled-down member; retrying", "name", nameOf(m),
					"member-id", id.String(), "error", err)
				continue
			}
			k.Logger.Info("removed a scaled-down member", "name", nameOf(m), "member-id",
				id.String())
		}
	}
}

// nameOf returns the member's name. A member that has never started has none, so the first label of
// its host name is used instead.
func nameOf(m store.Member) string {
	if m.Name != "" || len(m.PeerURLs) == 0 {
		return m.Name
	}
	u, err := url.Parse(m.PeerURLs[0])
	if err != nil {
		return ""
	}
	host, _, _ := strings.Cut(u.Hostname(), ".")
	return host
}

// unresponsive returns the members that do not respond to the leader. It returns nil unless this
// member is the leader.
func (k Manager) unresponsive(ctx context.Context) (out []group.MemberID) {
	leader, all, err := k.Progress(ctx)
	if err != nil || leader != k.ID() {
		return nil
	}
	for _, p := range all {
		if !p.Active && p.Member != leader {
			out = append(out, p.Member)
		}
	}
	slices.Sort(out)
	return out
}
