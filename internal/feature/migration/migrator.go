package migration

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// Member is the member on which a Migrator runs. Its methods must be safe for concurrent use.
type Member interface {
	ID() group.MemberID
	ClusterID() uint64
	ClusterVersion() string
	AuthEnabled() bool
	Members() []store.Member
	ConnectedSince(id group.MemberID) time.Time
	leadertask.Member
	Read(ctx context.Context) (group.Index, error)
	Reconfigure(ctx context.Context, r replica.Reconfiguration) (any, error)
	// FillHeader fills in a response header, or creates one if h is nil.
	FillHeader(h *pb.ResponseHeader) *pb.ResponseHeader
	// Barrier waits until the member has applied every write that was acknowledged before the call.
	Barrier(ctx context.Context) error
	WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc)
}

// Store is the part of store.Store that a Migrator uses.
type Store interface {
	AttachedKeys(id int64) []string
	Auth() *auth.State
	AwaitsHashReset() bool
	ClusterVersion() (store.Version, bool)
	Downgrade() store.Downgrade
	Export() (*store.Export, error)
	Leases() []lease.Lease
}

// Config configures a Migrator. The first fields are those of member.Config.
type Config struct {
	member.Compatibility
	FS                               vfs.FS
	DataDir                          string
	HoldUpgrade, InitialCorruptCheck bool
	ElectionTimeout                  time.Duration
	Logger                           *slog.Logger
	// PollInterval is the time between two checks whether the migration is complete.
	PollInterval time.Duration
	// CompareKeys requests a one-time comparison of the members' keys. The checker clears it.
	CompareKeys *atomic.Bool
	// Hashed receives the duration of each HashKV.
	Hashed func(time.Duration)

	// Dir is the claimed data directory, and From is what its identity records about etcd.
	Dir    *datadir.Dir
	From   datadir.Etcd
	Store  Store
	Lessor *lessor.Lessor
	// MemberPromote authorizes the caller in ctx.
	MemberPromote func(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error)
	// PromoteLocally performs no authorization, and never forwards.
	PromoteLocally func(context.Context, group.MemberID) (store.MemberTable, error)
	// OpenReplica starts Kvorum's protocol. It takes ownership of the store and the listeners.
	OpenReplica func([]net.Listener) (*replica.Member, *transport.GRPC, error)
	// PairLog calls Dir.RenewPair for the Raft log that a cutover has created.
	PairLog func() error
}

// Migrator holds the state of one member's migration from etcd. After Start, its methods are safe
// for concurrent use.
type Migrator struct {
	cfg    Config
	member Member
	// etcd is nil unless the member started as a follower of an etcd leader.
	etcd *etcdFollower
	// migrated is set if the directory was migrated from etcd.
	migrated bool

	mu sync.Mutex
	// migrating is set until the data directory records that the migration is complete.
	migrating bool
}

// New returns the Migrator of a member whose engine may not be open yet.
func New(cfg Config, local Member) *Migrator {
	migrated := cfg.From != datadir.Etcd{}
	return &Migrator{
		cfg: cfg, member: local, migrated: migrated, migrating: migrated && !cfg.From.Settled,
	}
}

// Start is a supervisor.Component.
func (m *Migrator) Start(tasks *supervisor.Supervisor) {
	if m.etcd != nil {
		tasks.Go(func(context.Context) { m.etcd.Run() }) // ends when the engine is closed
	}
	if m.migrating {
		tasks.Go(m.run)
	}
}

// Settle proposes the entry that completes a migration from etcd. From that entry on, the
// members' state hashes are comparable. It runs on the leader.
func (m *Migrator) Settle(ctx context.Context) {
	if !m.cfg.Store.AwaitsHashReset() || m.VersionToPin() != (store.Version{}) {
		return
	}
	change := store.EncodeMemberChange(store.MemberChange{ResetHash: true})
	_, err := m.member.Reconfigure(ctx, replica.Reconfiguration{Context: change})
	if err == nil {
		m.recordMigrated()
	} else if ctx.Err() == nil {
		m.cfg.Logger.Info("failed to complete the migration from etcd; retrying", "error", err)
	}
}

// run waits until the migration from etcd is complete across the cluster.
func (m *Migrator) run(ctx context.Context) {
	if m.etcd != nil {
		if !m.logUntilCutover(ctx) {
			return
		}
		m.electAfterCutover(ctx)
	}
	missing := ""
	for {
		leader, changed := m.member.LeaderChanged()
		if leader != 0 {
			m.RetireEtcdFiles()
		}
		if m.cfg.Store.AwaitsHashReset() {
			missing = m.logMissingMembers(missing)
		} else if m.recordMigrated() {
			return
		}
		select {
		case <-changed:
		case <-time.After(m.cfg.PollInterval):
		case <-ctx.Done():
			return
		}
	}
}

// RetireEtcdFiles moves etcd's files away once the cluster has a leader and can accept
// writes. Until then, a rollback only requires starting etcd again.
func (m *Migrator) RetireEtcdFiles() (done bool) {
	if !m.migrated {
		return true
	}
	err := m.cfg.Dir.Exclusively(func() error {
		return Retire(m.cfg.FS, m.cfg.Dir, m.cfg.Logger)
	})
	if err != nil {
		m.cfg.Logger.Error("failed to move etcd's outdated files; do not use member/snap/db as "+
			"a backup; retrying", "error", err)
	}
	return err == nil
}

// recordMigrated records in the data directory that the migration is complete, and reports whether
// that succeeded.
func (m *Migrator) recordMigrated() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.migrating {
		return true
	}
	if !m.RetireEtcdFiles() {
		return false
	}
	// Request a comparison of the members' keys, because nothing else verifies that the etcd
	// members had the same data.
	m.cfg.CompareKeys.Store(true)
	err := m.cfg.Dir.Exclusively(m.cfg.PairLog)
	if err == nil {
		err = m.cfg.Dir.Update(func(id *datadir.Identity) { id.Etcd.Settled = true })
	}
	if err != nil {
		m.cfg.Logger.Warn("failed to record the completed migration; retrying", "error", err)
		return false
	}
	m.migrating = false
	m.cfg.Logger.Info("migration from etcd completed", "phase", memberspb.PhaseComplete,
		"data-dir", m.cfg.DataDir)
	return true
}

// logMissingMembers logs the unreachable members while a migrated cluster has no leader, unless the
// list is the same as the previous one, which the caller passes. It returns the current list.
func (m *Migrator) logMissingMembers(before string) string {
	var missing []string
	if m.member.Leadership().Leader == 0 {
		for _, row := range m.member.Members() {
			if row.ID != m.member.ID() && m.member.ConnectedSince(row.ID).IsZero() {
				missing = append(missing,
					fmt.Sprintf("%s (%s)", row.Name, strings.Join(row.PeerURLs, ",")))
			}
		}
	}
	now := strings.Join(missing, ", ")
	if now != "" && now != before {
		m.cfg.Logger.Warn("migration from etcd is waiting for a quorum of members to run Kvorum; "+
			"stop etcd on the missing members and start Kvorum there", "missing", now)
	}
	return now
}
