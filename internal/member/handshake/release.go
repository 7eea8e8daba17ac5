package handshake

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

const (
	// oldestRelease is the oldest release that can share a cluster with this one, and oldestLevel
	// is the feature level that it supports.
	oldestRelease = "0.6.0"
	oldestLevel   = 4

	outdatedRemedy = "upgrade all members to " + oldestRelease + " first"
)

// IsOutdated reports whether a Kvorum release precedes oldestRelease. etcd and development builds
// report no such release.
func IsOutdated(release string) bool {
	var minor int
	_, err := fmt.Sscanf(release, "0.%d.", &minor)
	return err == nil && 1 <= minor && minor <= 5
}

// OutdatedError returns the error for a member that may not join a cluster of such a release.
func OutdatedError(release string) error {
	return fmt.Errorf("the cluster runs Kvorum %s, which this release does not support: %s",
		release, outdatedRemedy)
}

// releases tracks the peers that run a release before oldestRelease. The keys are member IDs.
type releases struct{ outdated, querying sync.Map }

func (r *releases) record(id group.MemberID, outdated bool) {
	if outdated {
		r.outdated.Store(id, true)
	} else {
		r.outdated.Delete(id)
	}
}

// checkRelease rejects a peer that runs a release before oldestRelease. The rejection stops neither
// member, so the members on either side keep their quorum.
func (h *Handshaker) checkRelease(g transport.Greeting) error {
	switch {
	case g.Again:
	case g.Level == oldestLevel: // 0.5.0 has the same handshake, so only its status identifies it
		h.startReleaseQuery(g.From)
	default:
		h.releases.record(g.From, g.Level < oldestLevel)
	}
	if _, outdated := h.releases.outdated.Load(g.From); outdated {
		return fmt.Errorf("member %s runs a Kvorum release before %s, which member %s does not "+
			"support: roll back member %[3]s, and %s", g.From, oldestRelease, h.Local.ID(),
			outdatedRemedy)
	}
	return nil
}

// startReleaseQuery determines a peer's release in the background. Every RPC has a handshake, so
// there is at most one query per election timeout.
func (h *Handshaker) startReleaseQuery(id group.MemberID) {
	_, running := h.releases.querying.LoadOrStore(id, true)
	if running {
		return
	}
	query := func(ctx context.Context) {
		defer h.releases.querying.Delete(id)
		for {
			// A peer that does not respond is admitted, because it may have been upgraded.
			release, err := h.ReleaseOf(ctx, id)
			h.releases.record(id, IsOutdated(release))
			waited := wait.For(ctx, h.Local.ElectionTimeout())
			if !waited || err == nil || !h.Local.Connected(id) {
				return
			}
		}
	}
	h.Tasks.GoWhenStarted(func() { h.Tasks.TryGo(query) })
}

// outdatedPeers returns the names of the members that checkRelease rejects.
func (h *Handshaker) outdatedPeers() (names []string) {
	for _, m := range h.Local.MemberTable().Rows {
		if _, outdated := h.releases.outdated.Load(m.ID); outdated {
			names = append(names, cmp.Or(m.Name, m.ID.String()))
		}
	}
	return names
}
