package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdfollow"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/migration/preflight"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/replica"
)

// This file connects the Server to package migrator, and its Config to package etcdmigrate.

// ErrAfterCutover is returned, wrapped, for an operation that etcd members cannot take part in. The
// operation had no effect.
var ErrAfterCutover = migrator.ErrAfterCutover

// Migration returns the progress of the migration from etcd. ok is false if this member never
// belonged to an etcd cluster. It performs no authorization.
func (s *Server) Migration() (m memberspb.Migration, ok bool) { return s.migrator.Status() }

// PeerHandler returns the HTTP handler of the peer port. It serves etcd's peer protocol, and passes
// all other requests to next.
func (s *Server) PeerHandler(next http.Handler) http.Handler { return s.migrator.PeerHandler(next) }

// followEtcd starts the member in etcd's protocol. Like openReplica, it takes ownership of the
// store.
func (s *Server) followEtcd() error {
	self, _ := s.lookUp(s.id)
	cfg := etcdfollow.Config{
		Target: s.cfg.migrationTarget(), Dir: s.dir, IdentityLock: &s.identityMu,
		ID: s.id, Cluster: s.cluster, Store: s.store, Handshake: s.handshaker,
		TickInterval: s.cfg.TickInterval, ElectionTicks: s.cfg.ElectionTicks,
		WaitTicks: int(s.RequestTimeout() / s.cfg.TickInterval), Hold: s.cfg.HoldUpgrade,
		Client: etcdpeer.NewClient(s.cfg.PeerTLS, s.cfg.PeerDialer), PeerURLs: self.PeerURLs,
		MaxRequestBytes: s.cfg.MaxRequestBytes,
		QuotaBytes:      cmp.Or(s.cfg.Tuning.QuotaBytes, DefaultQuotaBytes),
	}
	if cfg.PeerURLs == nil { // a joining member has no member table yet
		cfg.PeerURLs = s.cfg.InitialCluster[s.cfg.Name]
	}
	if s.cfg.Join != nil {
		cfg.Seeds = s.cfg.Join.rows()
	}
	e, err := s.migrator.Follow(cfg, s.cfg.PeerListeners)
	if err == nil {
		s.member, s.peers, s.transport = e, e, e
	}
	return err
}

// etcdView replaces fetchView before the cutover, when members cannot query each other.
func (s *Server) etcdView(_ context.Context, row store.Member) (MemberView, error) {
	m := s.migrator.MemberStatus(row)
	if m.Runs == memberspb.RunsUnknown {
		return MemberView{}, errors.New("the member does not respond at its peer URLs")
	}
	v, role := rowOf(row), replica.Follower
	if row.IsLearner {
		role = replica.Learner
	} else if s.member.Leadership().Leader == row.ID {
		role = replica.Leader
	}
	v.Role, v.Version = role.String(), cmp.Or(m.Version, APIVersion)
	v.Partial, v.Runs = true, m.Runs
	return v, nil
}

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
