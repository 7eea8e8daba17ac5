package upgrade

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Interval is how often the leader polls the members' versions, as in etcd.
const Interval = 5 * time.Second

// Store is the part of store.Store that this package uses.
type Store interface {
	AwaitsHashReset() bool
	ClusterVersion() (store.Version, bool)
}

// Migration is the state of a migration from etcd, which ends with a pinned cluster version.
type Migration interface {
	// Keeps reports whether the cluster must stay at version v.
	Keeps(v store.Version) bool
	// VersionToPin returns the version that must be set before Settle, or the zero Version.
	VersionToPin() store.Version
	// Settle completes the migration, if there is one.
	Settle(context.Context)
}

// Coordinator raises the versions. Its methods are safe for concurrent use.
type Coordinator struct {
	Local    *local.Member
	Requests *request.Pipeline
	Store    Store
	// Migration may be nil.
	Migration Migration
	// Peers queries the other members, for at most monitor.ViewTimeout.
	Peers func(context.Context) []monitor.MemberView
	// Supported is the etcd API version that this member supports.
	Supported   store.Version
	HoldUpgrade bool
	// MaxLevel, unless it is nil, limits the feature level that this member proposes.
	MaxLevel func() uint64

	versionMu sync.Mutex // serializes updates of the cluster version
	levelMu   sync.Mutex // serializes proposals of the feature level
}

// Start is the Coordinator's supervisor.Component.
func (c *Coordinator) Start(tasks *supervisor.Supervisor) { tasks.GoWhileLeader(c.monitorVersions) }

// monitorVersions updates the cluster version while this member is the leader.
func (c *Coordinator) monitorVersions(ctx context.Context) {
	for {
		c.RaiseClusterVersion(ctx)
		c.RaiseFeatureLevel(ctx)
		if c.Migration != nil {
			c.Migration.Settle(ctx)
		}
		if !wait.For(ctx, Interval) {
			return
		}
	}
}
