package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/recovery/inspect"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/group"
)

// OptionsOf returns the options that follow from a member's configuration.
func OptionsOf(n *node.Config) (o Options, err error) {
	cfg := &n.Server
	o = Options{
		Name: cfg.Name, DataDir: cfg.DataDir, Members: cfg.InitialCluster, Witness: cfg.Witness,
		FindCluster: n.FindCluster, LogDir: cfg.LogDir, configured: true,
	}
	if initial, err := member.RestoreTarget(*cfg); err == nil {
		o.Founders = initial.Members
	}
	if cfg.Archive != nil {
		o.Archive = cfg.Archive.Store
	}
	o.Peers, err = n.PeerClient()
	return o, err
}

// PlanForced returns the plan of --force-new-cluster for a stopped member, or the reason why the
// member would not carry it out. It changes no data.
func PlanForced(ctx context.Context, cfg *node.Config) (*restoreplan.Plan, error) {
	path := cfg.Server.DataDir
	if migration.HasEtcdData(vfs.Default, path) {
		return planForcedEtcd(cfg)
	}
	dir, err := inspect.OpenStopped(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if dir.Identity.ForceNew == datadir.ForceNewDone {
		return nil, usage.Errorf("--force-new-cluster was already applied, and would be ignored: " +
			"if quorum has been lost again, start this member once without the flag")
	}
	o, err := OptionsOf(cfg)
	if err != nil {
		return nil, err
	}
	s, err := Inspect(ctx, o)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	self := s.Sources[0]
	switch {
	case !self.usable() && self.condition != alarmed:
		return nil, fmt.Errorf("cannot force a new cluster: run \"kvorum recover\" instead (%s)",
			self.Problem)
	case s.Witness != nil && s.Witness.Fenced && s.Witness.fencedBy != 0:
		return nil, fmt.Errorf("cannot force a new cluster: %s: join the recovered cluster",
			s.Witness.Problem)
	}
	var members []store.Member
	for _, m := range s.members {
		id, _ := group.ParseMemberID(m.ID) // package inspect has formatted it
		members = append(members, store.Member{
			ID: id, Name: m.Name, PeerURLs: m.PeerURLs, IsLearner: m.Learner,
		})
	}
	clusters, err := logical.StoredEntries(vfs.Default, path)
	plan := restore.ForcedPlan(path, self.Revision, dir.Identity.Member, members, self.witness,
		len(clusters) > 0 || err != nil)
	plan.Losses = append(plan.Losses, s.Losses(self)...)
	return plan, cfg.CheckForceNewCluster(dir.Identity.Member, members)
}

// planForcedEtcd is PlanForced for a member whose Raft log is still in etcd's format.
func planForcedEtcd(cfg *node.Config) (*restoreplan.Plan, error) {
	dir, err := etcddir.Open(vfs.Default, cfg.Server.DataDir, cfg.Server.LogDir)
	if err != nil {
		return nil, err
	}
	var members []store.Member
	for _, m := range dir.Members {
		members = append(members, store.Member{
			ID: group.MemberID(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, IsLearner: m.IsLearner,
		})
	}
	status, err := dir.Database.Status(func(int64) {})
	if err := errors.Join(err, dir.Close()); err != nil {
		return nil, err
	}
	self := group.MemberID(dir.Log.Member)
	plan := restore.ForcedPlan(dir.Path, cmp.Or(status.Revision, 1), self, members, nil, false)
	plan.Warn("the member completes its migration from etcd, so etcd members cannot join it")
	return plan, cfg.CheckForceNewCluster(self, members)
}
