package server

import (
	"context"

	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/replica/core"
)

// start starts the components of a member that has been opened.
func (s *Server) start() {
	s.tasks.Start(
		s.startOwnTasks,
		s.startArchiver,
		s.startAutopilot,
	)
}

// startOwnTasks starts the tasks that are not part of an optional feature.
func (s *Server) startOwnTasks(tasks *supervisor.Supervisor) {
	tasks.Go(s.runPublish)
	tasks.Go(s.runRates)
	tasks.Go(s.lessor.Run)
	tasks.Go(s.runScheduler)
	tasks.Go(s.runMemory)
	tasks.Go(s.witness.Run)
	if s.migrating {
		tasks.Go(s.runMigration)
	}
	// Leases must expire under any leader, even one that still uses etcd's protocol.
	tasks.Go(func(ctx context.Context) { leadertask.Run(ctx, s.member, s.lessor.RunExpiry) })
	tasks.GoWhileLeader(s.monitorVersions)
	tasks.GoWhileLeader(func(ctx context.Context) { s.memberManager().Reconcile(ctx) })
	tasks.GoWhileLeader(func(ctx context.Context) { s.corruptionChecker().Run(ctx) })
	if gone := s.cfg.Gone; gone != nil {
		tasks.GoWhileLeader(func(ctx context.Context) {
			s.memberManager().RemoveDecommissioned(ctx, gone)
		})
	}
	if s.cfg.LeaderPriority > 0 {
		tasks.GoAfterCutover(s.runLeadershipOffers)
	}
	if t := s.cfg.Tuning; t.CompactionPeriod > 0 || t.CompactionRevisions > 0 {
		tasks.Go(s.runCompactor)
	}
	tasks.Go(s.runStopWatcher)
	if len(s.startup.awaited()) > 0 {
		tasks.Go(s.runStartupBarrier)
	}
	if s.newPeerURLs != nil {
		tasks.GoAfterCutover(s.runAnnouncePeerURLs) // an etcd member would not announce them
	}
	if s.cfg.Observer != nil {
		tasks.GoEvery(pingInterval, s.pingPeers)
	}
}

// internals is the member as its components see it. Each component declares an interface with the
// methods that it uses. Unlike the methods that APIs call, these perform no authorization.
type internals struct{ *Server }

func (m internals) Leadership() core.Status { return m.member.Leadership() }

func (m internals) AwaitCutover(ctx context.Context) bool { return m.awaitCutover(ctx) }
