package migration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/member/upgrade"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
)

// Migrator holds the state of one member's migration from etcd. After Start, its methods are safe
// for concurrent use.
type Migrator struct {
	member *member.Assembly
	// cfg, local and store are parts of member.
	cfg   member.Config
	local *local.Member
	store *store.Store
	// etcd is nil unless the member started as a follower of an etcd leader.
	etcd *etcdFollower
	// migrated is set if the directory was migrated from etcd.
	migrated bool

	mu sync.Mutex
	// migrating is set until the data directory records that the migration is complete.
	migrating bool
}

// New returns the Migrator of a member whose engine may not be open yet.
func New(a *member.Assembly) *Migrator {
	migrated := a.Identity.Etcd != datadir.Etcd{}
	return &Migrator{
		member: a, cfg: a.Config, local: a.Local, store: a.Store,
		migrated: migrated, migrating: migrated && !a.Identity.Etcd.Settled,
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
	if !m.store.AwaitsHashReset() || m.VersionToPin() != (store.Version{}) {
		return
	}
	change := store.EncodeMemberChange(store.MemberChange{ResetHash: true})
	_, err := m.local.Reconfigure(ctx, replica.Reconfiguration{Context: change})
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
		// The first election in Kvorum's protocol does not wait for an election timeout.
		m.etcd.core.Elect(ctx, m.etcd.replica)
		m.etcd.elected.Store(true)
	}
	missing := ""
	for {
		leader, changed := m.local.LeaderChanged()
		if leader != 0 {
			m.RetireEtcdFiles()
		}
		if m.store.AwaitsHashReset() {
			missing = m.logMissingMembers(missing)
		} else if m.recordMigrated() {
			return
		}
		select {
		case <-changed:
		case <-time.After(upgrade.Interval):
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
	err := m.member.Dir.Exclusively(func() error {
		return Retire(m.cfg.FS, m.member.Dir, m.cfg.Logger)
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
	m.member.Maintenance.Checker.Requested.Store(true)
	err := m.member.Dir.Exclusively(m.member.PairLog)
	if err == nil {
		err = m.member.Dir.Update(func(id *datadir.Identity) { id.Etcd.Settled = true })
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
	if m.local.Leadership().Leader == 0 {
		for _, row := range m.local.Members() {
			if row.ID != m.local.ID() && m.local.ConnectedSince(row.ID).IsZero() {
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
