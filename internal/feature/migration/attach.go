package migration

import (
	"cmp"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/space"
)

// PrepareDataDir selects the layout of cfg.DataDir, and converts etcd's data if there is any. It
// must precede member.Open, and may be repeated. It reports whether the member must start as a
// follower of an etcd leader. memory is the process's, if it is known.
func PrepareDataDir(cfg member.Config, memory Memory) (following bool, err error) {
	cfg = cfg.WithDefaults()
	target := targetOf(cfg, memory)
	if cfg.ForceNewCluster {
		// A member that is rejected only after the migration would make its peers cut over.
		target.CheckMembers = cfg.CheckForceNewCluster
		return false, target.Prepare()
	}
	var join *Join
	if j := cfg.Join; j != nil && j.Etcd {
		join = &Join{Cluster: j.Cluster, ID: j.ID}
	}
	return target.PrepareFollower(join)
}

// MigrateDataDir migrates cfg.DataDir in place if it belongs to etcd, without a phase in which the
// member follows an etcd leader.
func MigrateDataDir(cfg member.Config) error {
	return targetOf(cfg.WithDefaults(), Memory{}).Prepare()
}

// PreflightOf returns the checks that a member runs before it first takes part in an etcd cluster.
func PreflightOf(cfg member.Config, memory Memory) Preflight {
	cfg = cfg.WithDefaults()
	return Preflight{
		FS: cfg.FS, DataDir: cfg.DataDir, PeerTLS: cfg.PeerTLS, PeerDialer: cfg.PeerDialer,
		Memory: memory, Logger: cfg.Logger,
	}
}

func targetOf(c member.Config, memory Memory) Target {
	return Target{
		FS: c.FS, DataDir: c.DataDir, LogDir: c.LogDir, Name: c.Name, Store: c.StoreOptions(),
		AsEtcd: c.AsEtcd, SegmentBytes: c.Limits.SegmentBytes, Logger: c.Logger,
		Hold: c.HoldUpgrade, Preflight: PreflightOf(c, memory).CheckDirectory,
		Rules: Rules{
			MinLeaseTTL: c.MinLeaseTTL(), MaxLearners: c.MaxLearners, Version: c.EtcdVersion,
		},
	}
}

// Attach is the member.Feature that completes a migration, and keeps the rules of the etcd release
// that the cluster came from. With member.Config.FollowsEtcd, it also provides the engine.
func Attach(a *member.Assembly) error {
	m := New(a)
	a.Auth.Unguarded, a.UnguardedWrite = m.Unguarded, m.IsUnguardedWrite
	a.Upgrade.Migration, a.Snapshots.FormerEtcd, a.Monitor.Migration = m, m, m
	a.Tasks = append(a.Tasks, m.Start)
	a.WrapPeerHandler = m.PeerHandler
	a.Published = func() { m.RetireEtcdFiles() }
	a.BeforeReady = m.LogEtcdRelease
	if a.Config.FollowsEtcd {
		a.OpenEngine = m.follow
	}
	return nil
}

func followerConfigOf(a *member.Assembly) FollowerConfig {
	c := a.Config
	self, _ := a.Local.LookUp(a.Local.ID())
	cfg := FollowerConfig{
		Target: targetOf(c, Memory{}), Dir: a.Dir, Handshake: a.Handshaker,
		ID: a.Local.ID(), Cluster: a.Local.ClusterID(), Store: a.Store,
		TickInterval: c.TickInterval, ElectionTicks: c.ElectionTicks,
		WaitTicks: int(a.Local.RequestTimeout() / c.TickInterval), Hold: c.HoldUpgrade,
		Client: etcdpeer.NewClient(c.PeerTLS, c.PeerDialer), PeerURLs: self.PeerURLs,
		MaxRequestBytes: c.MaxRequestBytes,
		QuotaBytes:      cmp.Or(c.QuotaBytes, space.DefaultQuotaBytes),
	}
	cfg.Client.WrapTLS = c.TrackPeerTLS // Raft messages arrive on the dialed streams
	if cfg.PeerURLs == nil {            // a joining member has no member table yet
		cfg.PeerURLs = c.InitialCluster[c.Name]
	}
	if c.Join != nil {
		cfg.Seeds = c.Join.Rows()
	}
	return cfg
}
