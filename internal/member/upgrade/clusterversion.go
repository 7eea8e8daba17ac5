package upgrade

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
)

// The cluster version is the highest minor version that every member supports. The leader polls the
// members and proposes the lowest of their versions, and the state machine accepts only increases.
// The version therefore rises automatically at the end of a rolling upgrade and never falls. A
// member that does not support the cluster version refuses to start. A cluster that imitates an
// older etcd is an exception; see package migration.

// minClusterVersion is the version of a new cluster until all members have reported theirs.
var minClusterVersion = store.Version{Major: 3}

// heldVersion is the highest cluster version that is set while any member runs with --hold-upgrade.
// Every release supports it, so it never prevents a rollback.
var heldVersion = store.Version{Major: 3, Minor: 7}

// DecideFirstVersion sets the version of a new cluster before its leader starts serving, so that
// clients never see it undecided.
func (c *Coordinator) DecideFirstVersion(ctx context.Context) {
	if _, decided := c.Store.ClusterVersion(); !decided &&
		c.Local.Leadership().Role == replica.Leader {
		c.RaiseClusterVersion(ctx)
	}
}

// RaiseClusterVersion proposes the version that all members support, if it is higher than the
// current one.
func (c *Coordinator) RaiseClusterVersion(ctx context.Context) {
	c.versionMu.Lock()
	defer c.versionMu.Unlock()
	have, decided := c.Store.ClusterVersion()
	if !decided || c.Store.AwaitsHashReset() {
		// A leader that has just started may not have applied its whole log yet, which may set the
		// version or enable authentication.
		if _, err := c.Local.Read(ctx); err != nil {
			return // monitorVersions retries
		}
		have, decided = c.Store.ClusterVersion()
	}
	var pin store.Version
	if c.Migration != nil {
		if c.Migration.Keeps(have) {
			return
		}
		pin = c.Migration.VersionToPin()
	}
	if pin == (store.Version{}) && have.Compare(c.Supported.MajorMinor()) >= 0 {
		return // no response of a peer could raise it
	}
	offered, all := c.lowestSupportedVersion(ctx)
	want := have
	switch {
	case pin != store.Version{}:
		want = pin
	case all:
		want = offered.MajorMinor()
	case !decided:
		want = minClusterVersion
	}
	if want.Compare(have) <= 0 {
		return
	}
	err := c.Requests.Propose(ctx, &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: want.String()},
	})
	switch {
	case err == nil:
		c.Local.Logger.Info("updated the cluster version", "from", have.Release().String(), "to",
			want.Release().String())
	case ctx.Err() == nil && !errors.Is(err, replica.ErrStopped):
		c.Local.Logger.Warn("failed to update the cluster version; retrying",
			"to", want.Release().String(), "error", err)
	}
}

// lowestSupportedVersion returns the lowest version among the members, and whether all of them
// responded. A member that holds the upgrade supports at most heldVersion.
func (c *Coordinator) lowestSupportedVersion(ctx context.Context) (lowest store.Version, all bool) {
	lowest, held := c.Supported, c.HoldUpgrade
	for _, view := range c.Peers(ctx) {
		v, err := store.ParseVersion(view.Version)
		if err != nil {
			return lowest, false
		}
		if v.Compare(lowest) < 0 {
			lowest = v
		}
		held = held || view.Features.Hold
	}
	if held && heldVersion.Compare(lowest) < 0 {
		lowest = heldVersion
	}
	return lowest, true
}
