package server

import (
	"context"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/server/archiver"
	"github.com/kvorum/kvorum/internal/server/audit"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/internal/server/preference"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// start starts the components of a member that has been opened.
func (s *Server) start() {
	s.archiver, s.preference = s.newArchiver(), s.newPreference()
	s.tasks.Start(
		s.migrator.Start,
		s.startAdmission,
		s.startOwnTasks,
		s.handshaker.Start,
		s.integrity.Start,
		s.startWitness,
		s.archiver.Start,
		s.autopilot.Start,
		s.preference.Start,
		s.audit.Start,
	)
}

// startWitness does nothing in a logical cluster, whose machine calls witness.Manager.Follow.
func (s *Server) startWitness(tasks *supervisor.Supervisor) {
	if s.cfg.Logical == nil {
		s.witness.Start(tasks)
	}
}

// startOwnTasks starts the tasks that are not part of an optional feature.
func (s *Server) startOwnTasks(tasks *supervisor.Supervisor) {
	tasks.Go(s.runPublish)
	tasks.Go(func(ctx context.Context) { s.rates.run(ctx, s.store, &s.counts) })
	tasks.Go(s.lessor.Run)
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
	tasks.Go(s.runCompactor)
	tasks.Go(s.runStopWatcher)
	s.goSampling(tasks, s.watchResources())
	if s.newPeerURLs != nil {
		tasks.GoAfterCutover(s.runAnnouncePeerURLs) // an etcd member would not announce them
	}
	if observer := s.cfg.Observer; observer != nil {
		s.goSampling(tasks, func(ctx context.Context) {
			s.roundTrips.measure(ctx, internals{s}, observer)
		})
	}
}

func (s *Server) newMigrator() *migrator.Migrator {
	c := s.cfg
	return migrator.New(migrator.Config{
		DataDir: c.DataDir, EtcdVersion: c.EtcdVersion, StrictAuth: c.StrictAuth,
		RaiseClusterVersion: c.RaiseClusterVersion, HoldUpgrade: c.HoldUpgrade,
		InitialCorruptCheck: c.Tuning.InitialCorruptCheck, ElectionTimeout: c.electionTimeout(),
		Logger: c.Logger, PollInterval: versionInterval, Hashed: s.observer().Hashed,
	}, internals{s})
}

// Audit returns the member's auditor, which is nil if there is no audit log.
func (s *Server) Audit() *audit.Auditor { return s.audit }

func (s *Server) openAudit() error {
	if s.cfg.Audit == nil {
		return nil
	}
	name := s.cfg.Name
	if s.cfg.Logical != nil { // several clusters may write to one stream
		name = s.cfg.Logical.Name + "/" + name
	}
	log, err := audit.Open(*s.cfg.Audit, name, s.cfg.Logger)
	if err == nil {
		s.audit = audit.NewAuditor(log, internals{s})
	}
	return err
}

// newArchiver returns nil if no archive is configured.
func (s *Server) newArchiver() *archiver.Archiver {
	fs, log := s.cfg.FS, s.cfg.Logger
	home := datadir.Home(fs, s.cfg.DataDir)
	scratch := fs.PathJoin(home, datadir.ArchiveScratch)
	if err := fs.RemoveAll(scratch); err != nil { // left over after a crash
		log.Warn("failed to remove the temporary directory of a restore test", "error", err)
	}
	if s.cfg.Archive == nil {
		if s.formerArchive = archiver.Forget(fs, home, s.disk); s.formerArchive != "" {
			log.Warn("started without --archive; the backup stops while this member is the leader",
				"previous-archive", s.formerArchive)
		}
		return nil
	}
	var slot chan struct{}
	if l := s.cfg.Logical; l != nil { // the root's member checks the location
		home, slot = "", l.RestoreSlot
	}
	to := *s.cfg.Archive
	to.Succeeds = s.mayContinueArchive
	return archiver.New(archiver.Config{
		Archive: to, Member: s.member, State: s.store, Logger: log,
		Cluster: s.cluster, Name: s.cfg.Name, Disk: s.disk, Following: s.migrator.Following,
		UniqueCluster: s.cfg.Logical != nil, TryInterval: s.cfg.Tuning.ArchiveTryInterval,
		Home: home, HasLeader: s.HasLeader, Rehearsal: s.Rehearsal,
		ShortOfMemory: s.admission.IsShortOfMemory, RestoreSlot: slot,
		Scratch: store.Options{FS: fs, Dir: scratch, Deterministic: s.cfg.Store.Deterministic},
	})
}

// Autopilot returns the member's autopilot, which exists even if it is disabled.
func (s *Server) Autopilot() *autopilot.Pilot { return s.autopilot }

// newAutopilot must be called once the data directory has been claimed.
func (s *Server) newAutopilot() *autopilot.Pilot {
	c := s.cfg
	return autopilot.New(autopilot.Config{
		Enabled: c.Autopilot, IfNew: c.AutopilotIfNew, Scope: s.logical().Autopilot,
		FixedQuota:      c.Tuning.QuotaBytes != 0 || c.Logical != nil,
		ReplaceInterval: c.Tuning.ReplaceInterval, ElectionTimeout: c.electionTimeout(),
		Cluster: s.cluster, ID: s.id, Name: c.Name, Disk: s.disk, Since: s.since,
		FS: c.FS, DataDir: c.DataDir, LogDir: c.LogDir, Histories: &s.histories, Logger: c.Logger,
		Client: bootstrap.PeerClient{TLS: c.PeerTLS, Dialer: c.PeerDialer},
	}, internals{s})
}

func (s *Server) newPreference() *preference.Agent {
	return &preference.Agent{
		Member: internals{s}, Replica: s.member, Service: memberService,
		Priority: s.cfg.LeaderPriority, ElectionTimeout: s.cfg.electionTimeout(),
		Logger: s.cfg.Logger,
	}
}
