package member

import (
	"context"
	"errors"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// runPublish publishes this member and then marks it as ready. etcd is nil unless the member
// started in an etcd cluster.
func (s *Server) runPublish(ctx context.Context, etcd engine.Etcd) {
	if etcd != nil && !etcd.AwaitSafeToPublish(ctx) || !s.publish(ctx) {
		return
	}
	if !wait.On(ctx, s.Local.Engine.Ready()) {
		return
	}
	following := s.Local.Etcd() != nil
	if s.cfg.Tuning.InitialCorruptCheck && !following {
		if err := s.Maintenance.Checker.CheckBeforeServing(ctx); err != nil {
			if ctx.Err() == nil {
				s.Local.Fail(err)
			}
			return
		}
	}
	if !following {
		if s.extensions.Published != nil {
			s.extensions.Published()
		}
		s.upgrade.DecideFirstVersion(ctx)
	}
	if s.handshaker.IsNewCluster() {
		s.upgrade.DecideFirstLevel(ctx)
	}
	if s.extensions.Setup != nil {
		s.extensions.Setup(ctx)
	}
	_ = s.Local.AwaitClock(ctx) // spares the first write that wait, and is otherwise repeated by it
	s.Local.Setup.Open()
	s.warnOfUnknownLimitedUsers()
	if s.extensions.BeforeReady != nil {
		s.extensions.BeforeReady()
	}
	s.expireReplayedTokens()
	s.markOldCopiesSuperseded()
	s.Local.MarkReady()
	// After the cutover from etcd, publish again, now with the disk ID.
	if etcd != nil && !(s.Local.AwaitCutover(ctx) && s.publish(ctx)) {
		return
	}
	s.upgrade.RaiseFeatureLevel(ctx)
}

// markOldCopiesSuperseded keeps "kvorum recover" from selecting the data that this member replaces.
func (s *Server) markOldCopiesSuperseded() {
	if s.cfg.SharesMachine {
		return
	}
	if err := datadir.MarkSuperseded(s.cfg.FS, s.cfg.DataDir); err != nil {
		s.cfg.Logger.Warn("failed to record that the old copies "+
			"in the data directory are superseded", "error", err)
	}
}

// publish publishes this member's name and client URLs, retrying until it succeeds. It returns
// false if the member stops first.
func (s *Server) publish(ctx context.Context) bool {
	req := &pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
		Member_ID: uint64(s.Local.ID()),
		MemberAttributes: &membershippb.Attributes{
			Name: s.cfg.Name, ClientUrls: s.cfg.AdvertiseClientURLs,
		},
	}}
	if s.Local.Etcd() == nil { // etcd has no disk IDs
		command.SetExtension(req, command.Extension{Disk: s.Local.Disk()})
	}
	for {
		err := s.Requests.Propose(ctx, req)
		if err == nil {
			return true
		}
		if ctx.Err() != nil || errors.Is(err, replica.ErrStopped) {
			return false
		}
		if errors.Is(err, store.ErrMemberWiped) {
			s.Local.Fail(ErrWiped)
			return false
		}
		if s.Monitor.Meter.Receiving.Load() != 0 {
			s.cfg.Logger.Info("waiting for a snapshot transfer to complete",
				"hint", `"kvorum status" shows its progress; a restart would repeat it`)
		} else if !errors.Is(err, store.ErrDamaged) { // package integrity reports that
			s.cfg.Logger.Warn("failed to publish local member to cluster; retrying", "error", err,
				"peer-urls", s.cfg.InitialCluster[s.cfg.Name], "hint", s.publishHint())
		}
		if !wait.For(ctx, s.cfg.ElectionTimeout()) {
			return false
		}
	}
}

// publishHint returns the likely remedy for a member that gets no response from a leader.
func (s *Server) publishHint() string {
	remedy := `start a majority of the members or, if they are running, run "kvorum check ` +
		`network" on their machines`
	members := s.Local.Members()
	down := func(m store.Member) bool { return m.ID != s.Local.ID() && !s.Local.Connected(m.ID) }
	if len(members) > 1 && !slices.ContainsFunc(members, down) {
		remedy = `the peers are running: run "kvorum check network" on their machines, to test ` +
			"whether they reach this member"
	}
	return remedy + ". If this member's address has changed, set --initial-advertise-peer-urls; " +
		"if a majority's have, also set --initial-cluster to the new peer URLs"
}

// warnOfUnknownLimitedUsers logs the names in --user-rate-limits that may be mistyped. They cannot
// be rejected, because a name can also be a certificate's, or that of a user who is added later.
func (s *Server) warnOfUnknownLimitedUsers() {
	limits := s.cfg.Fairness.Limits
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if name != auth.Root && s.Auth.ExistingUser(name) == "" {
			s.cfg.Logger.Warn("--user-rate-limits lists a user that does not exist; check the "+
				"spelling, unless it is the common name of a client certificate", "user", name)
		}
	}
}
