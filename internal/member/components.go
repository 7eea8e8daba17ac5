package member

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/autopilot"
	"github.com/kvorum/kvorum/internal/feature/witness"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/health"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/member/upgrade"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica"
	record "github.com/kvorum/kvorum/replica/witness"
)

// start starts the tasks of a member that has been opened.
func (s *Server) start() {
	s.clearArchiveFiles()
	s.tasks.Start(
		s.startOwnTasks, // before the cutover from etcd can happen
		s.migrator.Start,
		s.startAdmission,
		s.startDisk,
		s.Leases.Start,
		s.Cluster.Start,
		s.Maintenance.Start,
		s.Space.Start,
		s.shares.Start,
		s.Monitor.Start,
		s.Monitor.Meter.Start,
		s.Monitor.Inspector.Start,
		s.upgrade.Start,
		s.handshaker.Start,
		s.Integrity.Start,
		s.startWitness,
		s.Archiver.Start,
		s.Autopilot.Start,
		s.preference.Start,
		s.Auth.Audit.Start,
	)
}

// observers lists the sources of the member's health findings.
func (s *Server) observers(inspector *monitor.Inspector) []func() []health.Observation {
	return []func() []health.Observation{
		s.handshaker.Observe,
		s.Integrity.Observe,
		s.observeProcess,
		s.observeUnconfirmed,
		s.observeIgnoredPeers,
		s.Auth.Audit.Observe,
		func() []health.Observation { return s.Autopilot.Observe(s.Local.Leadership().Leader) },
		inspector.ObserveResources,
		s.Space.Observe,
		s.Disk.Observe,
		s.shares.Observe,
		s.Archiver.Observe,
	}
}

// registerPeerServices registers the RPCs of the peer port. It is called before Open has finished;
// handlers block until it has.
func (s *Server) registerPeerServices(r grpc.ServiceRegistrar) {
	mux := peerrpc.NewMux(s.tasks.Started())
	s.Leases.Register(mux)
	s.Cluster.Register(mux)
	s.Maintenance.Register(mux)
	s.Snapshots.Register(mux)
	s.Monitor.Register(mux)
	s.Reports.Register(mux)
	s.Reports.ServeReport(tokenReport, s.reportToken)
	peerrpc.Handle(mux, peerrpc.MemberService, members.PreferenceMethod, s.preference.HandleOffer)
	mux.Register(r)
	s.Monitor.Meter.Network.Register(r)
	s.Witness.Register(r)
}

// startOwnTasks starts the tasks that take the member from its start to its stop.
func (s *Server) startOwnTasks(tasks *supervisor.Supervisor) {
	etcd := s.Local.Etcd()
	tasks.Go(func(ctx context.Context) { s.runPublish(ctx, etcd) })
	tasks.Go(s.runStopWatcher)
	if s.cfg.Logical == nil {
		tasks.GoAfterCutover(s.runRenameOldCopies)
	}
	if s.newPeerURLs != nil {
		tasks.GoAfterCutover(s.runAnnouncePeerURLs) // an etcd member would not announce them
	}
}

func (s *Server) startDisk(tasks *supervisor.Supervisor) {
	s.Disk.Start(tasks, space.DiskConfig{
		Local: s.Local, Store: s.store, Reports: s.Reports, FS: s.cfg.FS,
		StateDir: s.dir.StatePath, LogDir: s.dir.LogPath,
		SegmentBytes: cmp.Or(s.cfg.Limits.SegmentBytes, replica.DefaultSegmentBytes),
	})
}

func (s *Server) observeProcess() (all []health.Observation) {
	observe := func(code health.Code, holds bool) {
		if holds {
			all = append(all, health.Observation{Code: code})
		}
	}
	observe(health.ForcedNewCluster, s.cfg.ForceNewCluster)
	all = append(all, s.Admission.Observe()...)
	observe(health.BackupDisabled, s.formerArchive != "")
	observe(health.Rehearsal, s.cfg.Logical == nil && s.Rehearsal())
	observe(health.Migrating, s.Local.Etcd() != nil)
	if err := disk.CheckPinned(s.cfg.FS); err != nil {
		all = append(all, health.Observation{Code: health.DataHidden, Detail: err.Error()})
	}
	return all
}

func (s *Server) newWitness() (*witness.Manager, error) {
	if l := s.cfg.Logical; l != nil {
		return witness.NewFollower(s.Local, record.Provider{}, l.WitnessPath, l.WitnessModel,
			s.cfg.Logger)
	}
	return witness.New(s.Local, record.Provider{}, s.cfg.Witness, s.cfg.Logger)
}

// startWitness does nothing in a logical cluster, whose machine calls witness.Manager.Follow.
func (s *Server) startWitness(tasks *supervisor.Supervisor) {
	if s.cfg.Logical == nil {
		s.Witness.Start(tasks)
	}
}

func (s *Server) newHandshaker() *handshake.Handshaker {
	return &handshake.Handshaker{
		Local: s.Local, Store: s.store, Tasks: s.tasks, FS: s.cfg.FS, DataDir: s.cfg.DataDir,
		Histories:           &handshake.Histories{Replica: s.Local.Replica},
		AdvertiseClientURLs: s.cfg.AdvertiseClientURLs, PeerIsAhead: s.book.peerIsAhead,
	}
}

func (s *Server) newUpgrade() *upgrade.Coordinator {
	c := &upgrade.Coordinator{
		Local: s.Local, Requests: s.Requests, Store: s.store, Migration: s.migrator,
		Peers: s.Monitor.PeerViews, Supported: s.cfg.supportedVersion(),
		HoldUpgrade: s.cfg.HoldUpgrade,
	}
	if l := s.cfg.Logical; l != nil {
		c.MaxLevel = l.MaxLevel
	}
	return c
}

func (s *Server) newIntegrity() *integrity.Monitor {
	return integrity.New(integrity.Config{
		Automatic:     func() bool { return s.Autopilot.Enabled() || s.cfg.Logical != nil },
		ScrubInterval: s.cfg.Tuning.CorruptCheckTime, ElectionTimeout: s.cfg.electionTimeout(),
		Service: integrity.Service, Logger: s.cfg.Logger, Unrepairable: s.cfg.Unrepairable,
	}, integrity.Member{
		Local: s.Local, Store: func() integrity.Store { return s.store },
		RecheckWatches: s.Watches.Recheck,
		CheckDirectory: func() error { return s.Monitor.Inspector.CheckFiles() },
		SnapshotPacer:  s.pacer.beginTransfer,
	})
}

func (s *Server) newAutopilot() *autopilot.Pilot {
	c := s.cfg
	return autopilot.New(autopilot.Config{
		Enabled: c.Autopilot, IfNew: c.AutopilotIfNew,
		Scope:      cmp.Or(c.Logical, new(Logical)).Autopilot,
		FixedQuota: c.Tuning.QuotaBytes != 0 || c.Logical != nil,
		Pacing:     c.Pacing, ElectionTimeout: c.electionTimeout(),
		Cluster: s.Local.ClusterID(), ID: s.Local.ID(), Name: c.Name, Disk: s.Local.Disk(),
		FS: c.FS, DataDir: c.DataDir, LogDir: c.LogDir, Histories: s.handshaker.Histories,
		Client: bootstrap.PeerClient{TLS: c.PeerTLS, Dialer: c.PeerDialer},
		Since:  s.since, Logger: c.Logger,
	}, autopilot.Member{
		Local: s.Local, Store: s.store, Admission: s.Admission, VerifyFiles: s.verifyFiles,
		Quota: s.Space.Quota, OverQuota: s.Space.OverQuota, Propose: s.Requests.Propose,
		ShortOfDisk: s.Disk.IsQuorumShort,
		LogBytes:    func() int64 { return s.Local.Status().LogBytes },
		ServeReport: s.Reports.ServeReport, Reports: s.Reports.Responses,
		QuorumProgress: s.Cluster.QuorumProgress, Change: s.Cluster.Manager.Change,
		HandOver: s.Cluster.HandOver, Ping: s.Witness.Ping,
		UsesWitness: func() bool {
			w := s.Witness.Status()
			return w != nil && w.Engaged && s.Local.Leadership().Role == replica.Leader
		},
	})
}

func (s *Server) newPreference() *members.PreferenceAgent {
	return &members.PreferenceAgent{
		Member: s.Local, Replica: s.Local, Service: peerrpc.MemberService,
		ShortOfMemory: s.Admission.IsShortOfMemory, SyncTime: s.Monitor.Meter.SyncTime,
		Priority: s.cfg.LeaderPriority, ElectionTimeout: s.cfg.electionTimeout(),
		ShortOfDisk: s.Disk.IsShort, Damage: s.Integrity.Damage, Logger: s.cfg.Logger,
		LosesLargePackets: s.Monitor.Meter.Network.LosesLargePackets,
	}
}
