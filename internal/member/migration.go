package member

import (
	"cmp"
	"net"
	"net/http"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/upgrade"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/transport"
)

// This file connects the Server to package migration, and its Config to package migration.

func (s *Server) newMigrator(from datadir.Etcd) *migration.Migrator {
	c := &s.cfg
	compatibility := c.Compatibility
	if c.Logical != nil {
		// A tenant has no flags with which to end the rules that an imported snapshot carries.
		compatibility.RaiseClusterVersion = true
	}
	return migration.New(migration.Config{
		FS: c.FS, DataDir: c.DataDir, Compatibility: compatibility, HoldUpgrade: c.HoldUpgrade,
		InitialCorruptCheck: c.Tuning.InitialCorruptCheck, ElectionTimeout: c.electionTimeout(),
		Logger: c.Logger, PollInterval: upgrade.Interval, Hashed: s.Local.Observer.Hashed,
		Dir: s.dir, From: from, Store: s.store, Lessor: s.Leases.Lessor,
		MemberPromote: s.Cluster.MemberPromote, PromoteLocally: s.Cluster.Manager.Promote,
		OpenReplica: func(listeners []net.Listener) (*replica.Member, *transport.GRPC, error) {
			return s.openReplica(listeners, false, nil)
		},
		PairLog: func() error {
			id, err := s.dir.Read()
			if err != nil || id.LogToken != "" { // after an offline migration, Open has paired it
				return err
			}
			return s.renewPair(&id)
		},
	}, s.Local)
}

// PeerHandler returns the HTTP handler of the peer port. It serves etcd's peer protocol, and passes
// all other requests to next.
func (s *Server) PeerHandler(next http.Handler) http.Handler { return s.migrator.PeerHandler(next) }

// followEtcd starts the member in etcd's protocol. Like openReplica, it takes ownership of the
// store.
func (s *Server) followEtcd() error {
	self, _ := s.Local.LookUp(s.Local.ID())
	cfg := migration.FollowerConfig{
		Target: migrationTarget(s.cfg), Dir: s.dir, Handshake: s.handshaker,
		ID: s.Local.ID(), Cluster: s.Local.ClusterID(), Store: s.store.Store,
		TickInterval: s.cfg.TickInterval, ElectionTicks: s.cfg.ElectionTicks,
		WaitTicks: int(s.Local.RequestTimeout() / s.cfg.TickInterval), Hold: s.cfg.HoldUpgrade,
		Client: etcdpeer.NewClient(s.cfg.PeerTLS, s.cfg.PeerDialer), PeerURLs: self.PeerURLs,
		MaxRequestBytes: s.cfg.MaxRequestBytes,
		QuotaBytes:      cmp.Or(s.cfg.Tuning.QuotaBytes, space.DefaultQuotaBytes),
	}
	cfg.Client.WrapTLS = s.cfg.TrackPeerTLS // Raft messages arrive on the dialed streams
	if cfg.PeerURLs == nil {                // a joining member has no member table yet
		cfg.PeerURLs = s.cfg.InitialCluster[s.cfg.Name]
	}
	if s.cfg.Join != nil {
		cfg.Seeds = s.cfg.Join.rows()
	}
	e, err := s.migrator.Follow(cfg, s.cfg.PeerListeners)
	if err == nil {
		s.Local.Engine, s.Local.Peers, s.Local.Transport = e, e, e
	}
	return err
}

// MigrateEtcdDir migrates cfg.DataDir in place if it belongs to etcd, without a phase in which the
// member follows an etcd leader; see package migration.
func MigrateEtcdDir(cfg Config) error { return migrationTarget(cfg.withDefaults()).Prepare() }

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
		target := migrationTarget(c)
		target.CheckMembers = c.CheckForceNewCluster
		return false, target.Prepare()
	}
	var join *migration.Join
	if j := c.Join; j != nil && j.Etcd {
		join = &migration.Join{Cluster: j.Cluster, ID: j.ID}
	}
	return migrationTarget(c).PrepareFollower(join)
}

// migrationTarget describes the data directory of c for package migration.
func migrationTarget(c Config) migration.Target {
	p := migration.Target{
		FS: c.FS, DataDir: c.DataDir, LogDir: c.LogDir, Name: c.Name, Store: c.Store,
		AsEtcd: c.AsEtcd, SegmentBytes: c.Limits.SegmentBytes, Logger: c.Logger,
		Hold: c.HoldUpgrade, Preflight: c.Preflight().CheckDirectory,
		Rules: migration.Rules{
			MinLeaseTTL: c.minLeaseTTL(), MaxLearners: c.MaxLearners, Version: c.EtcdVersion,
		},
	}
	p.Store.OpenTables, p.Store.OnIndexBuild = fdlimit.Tables(), growInHugePages
	return p
}

// Preflight returns the checks that this member runs before it first takes part in an etcd cluster.
func (c Config) Preflight() migration.Preflight {
	c = c.withDefaults()
	return migration.Preflight{
		FS: c.FS, DataDir: c.DataDir, PeerTLS: c.PeerTLS, PeerDialer: c.PeerDialer,
		Memory: c.MemoryForMigration, Logger: c.Logger,
	}
}
