package member

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/member/upgrade"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica"
)

// component is a part of the member.
type component struct {
	start   supervisor.Component
	observe func() []health.Observation // returns the part's health findings; may be nil
}

// components lists the parts of the member in the order in which they start.
func (s *Server) components() []component {
	return []component{
		{s.startOwnTasks, s.observeProcess}, // before the cutover from etcd can happen
		{s.startAdmission, s.Admission.Observe},
		{s.startDisk, s.Disk.Observe},
		{start: s.startClock},
		{start: s.Leases.Start},
		{start: s.Cluster.Start},
		{start: s.Maintenance.Start},
		{s.Space.Start, s.Space.Observe},
		{start: s.Monitor.Start},
		{start: s.Monitor.Meter.Start},
		{s.Monitor.Inspector.Start, s.Monitor.Inspector.ObserveResources},
		{start: s.upgrade.Start},
		{s.handshaker.Start, s.handshaker.Observe},
		{s.Integrity.Start, s.Integrity.Observe},
		{start: s.preference.Start},
		{s.Auth.Audit.Start, s.Auth.Audit.Observe},
	}
}

// start starts the tasks of a member that has been opened.
func (s *Server) start() {
	var all []supervisor.Component
	for _, c := range s.components() {
		all = append(all, c.start)
	}
	s.tasks.Start(append(all, s.extensions.Tasks...)...)
}

// observers returns the sources of the member's health findings.
func (s *Server) observers() (all []func() []health.Observation) {
	for _, c := range s.components() {
		if c.observe != nil {
			all = append(all, c.observe)
		}
	}
	return append(all, s.extensions.Findings...)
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
	s.Cluster.Witness.Register(r)
}

// startOwnTasks starts the tasks that take the member from its start to its stop.
func (s *Server) startOwnTasks(tasks *supervisor.Supervisor) {
	etcd := s.Local.Etcd()
	tasks.Go(func(ctx context.Context) { s.runPublish(ctx, etcd) })
	tasks.Go(s.runStopWatcher)
	if !s.cfg.SharesMachine {
		tasks.GoAfterCutover(s.runRenameOldCopies)
	}
	if s.newPeerURLs != nil {
		tasks.GoAfterCutover(s.runAnnouncePeerURLs) // an etcd member would not announce them
	}
}

func (s *Server) startDisk(tasks *supervisor.Supervisor) {
	s.Disk.Start(tasks, space.DiskConfig{
		Local: s.Local, Store: s.store, Reports: s.Reports, FS: s.cfg.FS,
		StateDir: s.dir.StatePath(), LogDir: s.dir.LogPath(),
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
	observe(health.Rehearsal, !s.cfg.SharesMachine && s.Rehearsal())
	observe(health.Migrating, s.Local.Etcd() != nil)
	if err := disk.CheckPinned(s.cfg.FS); err != nil {
		all = append(all, health.Observation{Code: health.DataHidden, Detail: err.Error()})
	}
	return slices.Concat(all, s.observeUnconfirmed(), s.observeIgnoredPeers(), s.observeUnsynced())
}

func (s *Server) newHandshaker() *handshake.Handshaker {
	return &handshake.Handshaker{
		Local: s.Local, Store: s.store, Tasks: s.tasks, FS: s.cfg.FS, DataDir: s.cfg.DataDir,
		Histories:           &handshake.Histories{Replica: s.Local.Replica},
		AdvertiseClientURLs: s.cfg.AdvertiseClientURLs, PeerIsAhead: s.book.peerIsAhead,
	}
}

func (s *Server) newUpgrade() *upgrade.Coordinator {
	return &upgrade.Coordinator{
		Local: s.Local, Requests: s.Requests, Store: s.store,
		Peers: s.Monitor.PeerViews, Supported: s.cfg.supportedVersion(),
		HoldUpgrade: s.cfg.HoldUpgrade,
	}
}

func (s *Server) newIntegrity(damage *integrity.Notifier) *integrity.Monitor {
	return integrity.New(integrity.Config{
		Automatic: func() bool {
			return s.extensions.RepairsDatabase != nil && s.extensions.RepairsDatabase()
		},
		Notifier:      damage,
		ScrubInterval: s.cfg.Tuning.CorruptCheckTime, ElectionTimeout: s.cfg.ElectionTimeout(),
		Logger: s.cfg.Logger, Unrepairable: s.cfg.Unrepairable,
	}, integrity.Member{
		Local: s.Local, Store: s.store,
		RecheckWatches: func() { s.Watches.Recheck(nil) },
		CheckDirectory: func() error { return s.Monitor.Inspector.CheckFiles() },
		SnapshotPacer:  s.pacer.beginTransfer,
	})
}

func (s *Server) newPreference() *members.PreferenceAgent {
	return &members.PreferenceAgent{
		Local: s.Local, Priority: s.cfg.LeaderPriority, SyncTime: s.Monitor.Meter.SyncTime,
		ShortOfMemory: s.Admission.IsShortOfMemory, ShortOfDisk: s.Disk.IsShort,
		Damage:            s.Integrity.Damage,
		LosesLargePackets: s.Monitor.Meter.Network.LosesLargePackets,
	}
}
