package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/migration/preflight"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/replica"
)

// MigrateEtcdDir migrates cfg.DataDir in place if it belongs to etcd, without a phase in which the
// member follows an etcd leader; see package etcdmigrate.
func MigrateEtcdDir(cfg Config) error { return cfg.withDefaults().migrationTarget().Prepare() }

// PrepareDataDir selects the layout of cfg.DataDir, and converts etcd's data if there is any. Open
// also calls it.
func PrepareDataDir(cfg Config) error {
	_, err := cfg.withDefaults().prepareDataDir()
	return err
}

// prepareDataDir implements PrepareDataDir. It reports whether the member must start as a follower
// of an etcd leader.
func (c Config) prepareDataDir() (following bool, err error) {
	if c.ForceNewCluster {
		// A member that is rejected only after the migration would make its peers cut over.
		target := c.migrationTarget()
		target.CheckMembers = c.checkForceNewCluster
		return false, target.Prepare()
	}
	var join *etcdmigrate.Join
	if j := c.Join; j != nil && j.Etcd {
		join = &etcdmigrate.Join{Cluster: j.Cluster, ID: j.ID}
	}
	return c.migrationTarget().PrepareFollower(join)
}

// ImportEtcd initializes cfg.DataDir from an etcd snapshot, as a member of a new cluster; see
// package etcdmigrate.
func ImportEtcd(
	cfg Config, from *etcdsnap.Reader, progress func(revisions int64),
) (*etcdmigrate.ImportResult, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(true); err != nil {
		return nil, err
	}
	members := cfg.members()
	return cfg.migrationTarget().Import(members, firstPosition(members), from, progress)
}

// migrationTarget describes this member's data directory for package etcdmigrate.
func (c Config) migrationTarget() etcdmigrate.Target {
	p := etcdmigrate.Target{
		FS: c.FS, DataDir: c.DataDir, LogDir: c.LogDir, Name: c.Name, Store: c.Store,
		AsEtcd: c.AsEtcd, SegmentBytes: c.Limits.SegmentBytes, Logger: c.Logger,
		Hold: c.HoldUpgrade, Preflight: c.Preflight().CheckDirectory,
		Rules: etcdmigrate.Rules{
			MinLeaseTTL: c.minLeaseTTL(), MaxLearners: c.MaxLearners, Version: c.EtcdVersion,
		},
	}
	p.Store.OpenTables, p.Store.OnIndexBuild = fdlimit.Tables(), growInHugePages
	return p
}

// Preflight returns the checks that this member runs before it first takes part in an etcd cluster.
func (c Config) Preflight() preflight.Start {
	c = c.withDefaults()
	return preflight.Start{
		FS: c.FS, DataDir: c.DataDir, PeerTLS: c.PeerTLS, PeerDialer: c.PeerDialer,
		Memory: c.MemoryForMigration, Logger: c.Logger,
	}
}

// settleMigration proposes the entry that completes a migration from etcd. From that entry on, the
// members' state hashes are comparable. It runs on the leader.
func (s *Server) settleMigration(ctx context.Context) {
	if !s.store.AwaitsHashReset() || s.versionToPin() != (store.Version{}) {
		return
	}
	change := store.EncodeMemberChange(store.MemberChange{ResetHash: true})
	_, err := s.member.Reconfigure(ctx, replica.Reconfiguration{Context: change})
	if err == nil {
		s.recordMigrated()
	} else if ctx.Err() == nil {
		s.cfg.Logger.Info("failed to complete the migration from etcd; retrying", "error", err)
	}
}

// runMigration waits until the migration from etcd is complete across the cluster.
func (s *Server) runMigration(ctx context.Context) {
	if s.etcd != nil {
		if !s.logUntilCutover(ctx) {
			return
		}
		s.electAfterCutover(ctx)
	}
	missing := ""
	for {
		leader, changed := s.member.LeaderChanged()
		if leader != 0 {
			s.retireEtcdFiles()
		}
		if s.store.AwaitsHashReset() {
			missing = s.logMissingMembers(missing)
		} else if s.recordMigrated() {
			return
		}
		select {
		case <-changed:
		case <-time.After(versionInterval):
		case <-ctx.Done():
			return
		}
	}
}

// retireEtcdFiles moves etcd's files away once the cluster has a leader and can accept
// writes. Until then, a rollback only requires starting etcd again.
func (s *Server) retireEtcdFiles() (done bool) {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	err := etcdmigrate.Retire(s.cfg.FS, s.dir, s.cfg.Logger)
	if err != nil {
		s.cfg.Logger.Error("failed to move etcd's outdated files; do not use member/snap/db as "+
			"a backup; retrying", "error", err)
	}
	return err == nil
}

// recordMigrated records in the data directory that the migration is complete, and reports whether
// that succeeded.
func (s *Server) recordMigrated() bool {
	s.migrationMu.Lock()
	defer s.migrationMu.Unlock()
	if !s.migrating {
		return true
	}
	if !s.retireEtcdFiles() {
		return false
	}
	// Request a comparison of the members' keys, because nothing else verifies that the etcd
	// members had the same data.
	s.compare.Store(true)
	err := s.updateIdentity(func(id *datadir.Identity) { id.Etcd.Settled = true })
	if err != nil {
		s.cfg.Logger.Warn("failed to record the completed migration; retrying", "error", err)
		return false
	}
	s.migrating = false
	s.cfg.Logger.Info("migration from etcd completed", "phase", memberspb.PhaseComplete,
		"data-dir", s.cfg.DataDir)
	return true
}

// logMissingMembers logs the unreachable members while a migrated cluster has no leader, unless the
// list is the same as the previous one, which the caller passes. It returns the current list.
func (s *Server) logMissingMembers(before string) string {
	var missing []string
	if s.member.Leadership().Leader == 0 {
		for _, m := range s.store.Members() {
			if m.ID != s.id && s.transport.PeerStatus(m.ID).Since.IsZero() {
				missing = append(missing,
					fmt.Sprintf("%s (%s)", m.Name, strings.Join(m.PeerURLs, ",")))
			}
		}
	}
	now := strings.Join(missing, ", ")
	if now != "" && now != before {
		s.cfg.Logger.Warn("migration from etcd is waiting for a quorum of members to run Kvorum; "+
			"stop etcd on the missing members and start Kvorum there", "missing", now)
	}
	return now
}
