package monitor

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// Store is the part of store.Store that this package uses.
type Store interface {
	Auth() *auth.State
	Catalog() store.Catalog
	CheckFiles() error
	ClusterVersion() (store.Version, bool)
	CompactRevision() int64
	Counts() mvcc.Counts
	Damage() store.Damage
	Downgrade() store.Downgrade
	Keys() int
	LeaseCount() int
	PhysicalBytes() int64
	Position() group.Position
	Quotas() []store.Quota
	Readers() int
	SizeBytes() int64
}

// Sources are the parts of a member on which this package reports.
type Sources struct {
	Features

	Local         *local.Member
	Store         Store
	Admission     *admission.Cluster
	Audit         *audit.Auditor // nil if there is no audit log
	Histories     *handshake.Histories
	Integrity     *integrity.Monitor
	Quota         func() int64
	LeaseCounts   func() lessor.Counts
	WatchCounts   func() watch.Counts
	RequestCounts func() (txns, failed uint64)

	// Supported is the member's etcd API version. The other fields are those of member.Config.
	Supported                    store.Version
	FS                           vfs.FS
	DataDir, Version             string
	ForceNewCluster, HoldUpgrade bool
	LeaderPriority               uint32
}

// features returns the cluster's feature level and this member's support for higher ones.
func (s *Sources) features() memberspb.Features {
	return memberspb.Features{
		Level: s.Local.FeatureLevel(), Supported: level.Max, Hold: s.HoldUpgrade,
	}
}

func (s *Sources) disconnected() (ids []uint64) {
	for _, p := range s.Local.PeerStatuses() {
		if !p.Active() && s.Local.Etcd() == nil {
			ids = append(ids, uint64(p.ID))
		}
	}
	return ids
}

// sharedSampleInterval replaces pingInterval with local.Policy.SharesMachine. A machine can have
// hundreds of such members.
const sharedSampleInterval = time.Minute

// goSampling runs a periodic measurement of the machine.
func (s *Sources) goSampling(tasks *supervisor.Supervisor, task supervisor.Task) {
	var last time.Time
	tasks.GoEvery(pingInterval, func(ctx context.Context) {
		if !s.Local.Policy.SharesMachine || time.Since(last) >= sharedSampleInterval {
			last = time.Now()
			task(ctx)
		}
	})
}
