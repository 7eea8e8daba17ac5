package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/supervisor"
)

// Service reports on the whole cluster. Its methods are safe for concurrent use.
type Service struct {
	*Sources
	Meter     *Meter
	Inspector *Inspector
	Auth      *request.Guard
	Reports   *peerrpc.Reports
	Traffic   *traffic.History
	// InitialRevision and InitialHash return those fields of bootstrap.LogPosition.
	InitialRevision func() int64
	InitialHash     func() uint64
	// Preflight returns an error if this member's machine would not start again.
	Preflight func() error

	preflight    sharedCheck
	backupCheck  sharedCheck
	logicalFacts atomic.Pointer[LogicalFacts]
}

// Register adds the method that serves this member's view to the peer port.
func (s *Service) Register(mux *peerrpc.Mux) {
	peerrpc.Handle(mux, peerrpc.ViewService, "Member", s.peerView)
}

// Start is the Service's supervisor.Component.
func (s *Service) Start(*supervisor.Supervisor) {
	s.Reports.ServeReport(topReport, s.reportTop)
	s.Reports.ServeReport(preflightReport, s.reportPreflight)
	s.Reports.ServeReport(backupReport, s.reportBackup)
}

// Status describes this member. The standard version fields hold the etcd API version; Kvorum's
// release is in an extension field. Sizes are logical, as counted by the quota.
func (s *Service) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if err := s.Auth.RequireProbeUnless(ctx, s.Auth.Unguarded().Maintenance); err != nil {
		return nil, err
	}
	st := s.Local.Status()
	down := s.Store.Downgrade()
	size := s.Store.SizeBytes()
	resp := &pb.StatusResponse{
		Header:           s.Local.FillHeader(nil),
		Version:          local.APIVersion,
		DbSize:           size,
		DbSizeInUse:      size,
		DbSizeQuota:      s.Quota(),
		Leader:           uint64(st.Leader),
		RaftIndex:        uint64(st.Committed),
		RaftTerm:         uint64(st.Term),
		RaftAppliedIndex: uint64(st.Applied),
		IsLearner:        s.Local.IsLearner(),
		StorageVersion:   local.StorageVersion,
		DowngradeInfo:    &pb.DowngradeInfo{Enabled: down.Enabled, TargetVersion: down.Target},
	}
	if s.Version != "" {
		memberspb.SetVersion(resp, s.Version)
	}
	memberspb.SetFeatures(resp, s.features())
	s.addHistoryStatus(resp)
	if m, ok := s.MigrationStatus(); ok {
		memberspb.SetMigration(resp, m)
	}
	if err := s.extendStatus(ctx, resp); err != nil {
		return nil, err
	}
	own := s.forCaller(ctx, s.Inspector.Describe())
	if own.Archive != nil {
		memberspb.SetArchive(resp, *own.Archive)
	}
	if own.Witness != nil {
		memberspb.SetWitness(resp, *own.Witness)
	}
	memberspb.SetAudited(resp, *own.Audited)
	memberspb.SetDisconnected(resp, s.disconnected())
	memberspb.SetSnapshotTransfers(resp, s.snapshotTransfers())
	findings := own.Findings()
	resp.Errors = findings.Texts(health.StatusErrors)
	if warnings := findings.Texts(health.StatusWarning); warnings != nil {
		memberspb.SetWarning(resp, strings.Join(warnings, "; "))
	}
	return resp, nil
}

// extendStatus adds what the caller has requested with health.RequestKey, if anything.
func (s *Service) extendStatus(ctx context.Context, resp *pb.StatusResponse) error {
	var e health.Extension
	query := health.Request(cmp.Or(metadata.ValueFromIncomingContext(ctx, health.RequestKey)...))
	if query == "" {
		return nil
	}
	// These requests run checks on the members, so the certificate of a probe is not sufficient.
	u := s.Auth.Unguarded()
	if err := s.Auth.RequireUserUnless(ctx, u.Maintenance && u.Disruptive); err != nil {
		return err
	}
	switch query {
	case health.RequestMember:
		e.Member = new(s.forCaller(ctx, s.Inspector.SelfTest(ctx)))
	case health.RequestMemberStop:
		e.Member = new(s.forCaller(ctx, s.Inspector.TestBeforeStop(ctx)))
	case health.RequestFacts, health.RequestStop:
		facts := s.gatherFacts(ctx, query == health.RequestStop)
		if !s.isAdmin(ctx) {
			facts.Redact()
		}
		e.Facts = &facts
	case health.RequestBundle:
		if err := s.Auth.RequireAdmin(ctx); err != nil {
			return err
		}
		e.Bundle = make(map[string]json.RawMessage)
		for _, r := range s.Reports.CollectReports(ctx, BundleReport, nil) {
			if r.Err == nil {
				e.Bundle[r.ID.String()] = r.Data
			}
		}
	default:
		kind, id, _ := strings.Cut(string(query), ":")
		switch query = health.Request(kind + ":"); {
		case s.Local.Policy.SharesMachine:
			return nil
		case query == health.RequestPreflight:
			e.Member = s.runCheck(ctx, id, preflightReport, health.RestartFails)
		case query == health.RequestBackupCheck:
			if err := s.Auth.RequireAdmin(ctx); err != nil {
				return err
			}
			e.Member = s.runCheck(ctx, id, backupReport, health.BackupFailing)
		default:
			return nil
		}
	}
	health.Attach(resp, e)
	return nil
}

// addHistoryStatus attaches the history to a status response. A conflict is not among etcd's
// errors, because installers would take a member that serves for unhealthy.
func (s *Service) addHistoryStatus(resp *pb.StatusResponse) {
	if m := s.Local.Replica(); m != nil {
		memberspb.SetHistory(resp, memberspb.History{
			Encoded: m.History(), Keys: s.Store.Keys(),
			Conflicts: s.Histories.Conflicts(s.Local.MemberTable()),
		})
	}
}

// snapshotTransfers returns the progress of the snapshots that this member is sending.
func (s *Service) snapshotTransfers() (all []memberspb.SnapshotTransfer) {
	for _, p := range s.Local.PeerStatuses() {
		if remaining, ok := p.Snapshot.Remaining(); ok {
			all = append(all, memberspb.SnapshotTransfer{
				To: p.ID.String(), SentBytes: p.Snapshot.SentBytes,
				TotalBytes: p.Snapshot.TotalBytes, BytesPerSecond: p.Snapshot.BytesPerSecond,
				RemainingSeconds: remaining.Seconds(),
				IdleSeconds:      time.Since(p.Snapshot.SentAt).Seconds(),
			})
		}
	}
	return all
}

// LogPosition reports how recent this member's data is. It needs no quorum.
func (s *Service) LogPosition() bootstrap.LogPosition {
	log, table := s.Local.LogStatus(), s.Local.MemberTable()
	return bootstrap.LogPosition{
		Cluster: s.Local.ClusterID(), Member: uint64(s.Local.ID()), Index: uint64(log.Last),
		Term: uint64(log.LastTerm), Revision: s.Local.Revision(), Clusters: s.HostedPositions(),
		Corrupt: s.Local.IsCorrupt(s.Local.ID()), History: s.Histories.Own(),
		Damaged: s.Store.Damage().Err != nil, LogDamaged: s.Integrity.LogDamage() != nil,
		Removed: table.RemovedIDs(), Lineage: table.Lineage,
		ArchiveAhead: s.Backup != nil && s.Backup.IsAhead(),
		Witness:      table.Witness, WitnessVotes: table.Config.Witness != 0,
		InitialRevision: s.InitialRevision(), InitialHash: s.InitialHash(), Name: s.Local.Name(),
	}
}
