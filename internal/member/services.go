package member

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/member/leases"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
)

// assemble creates the core, the services and the components of a member whose store is open. The
// engine is not, because it calls them while it opens.
func (s *Server) assemble(have datadir.Identity, jwt *auth.JWT, damage *integrity.Notifier) error {
	c := &s.cfg
	s.Local = local.New(local.Config{
		ID: have.Member, Cluster: have.Cluster, Name: c.Name, Disk: have.Disk,
		Policy: c.Policy.Policy, ElectionTimeout: c.ElectionTimeout(),
		RequestLimits: c.RequestLimits, Store: s.store, ClockPeers: s.clockPeers,
		Unfit: func() bool { return s.Integrity.Unfit() }, Observer: c.Observer, Logger: c.Logger,
	})
	s.tasks, s.Reports = supervisor.New(s.Local, s.ended), &peerrpc.Reports{Local: s.Local}
	s.Space = &space.Manager{
		Policy: space.Manual{}, Local: s.Local, Store: s.store, Limits: c.Tuning.Space,
	}
	s.Watches = &keys.Watches{
		Local: s.Local, Auth: s.Auth, Store: s.store, Settings: c.WatchSettings,
		Hub: watch.NewHub(s.store, s.watchOptions()),
	}
	s.Admission = s.newAdmission()
	s.Watches.Admission = s.Admission
	s.Auth.Authorizer = s.newAuthorizer(jwt)
	s.Auth.Unguarded = func() auth.Unguarded { return auth.Unguarded{} }
	if err := s.openAudit(); err != nil {
		return err
	}
	counted := new(traffic.History)
	s.assembleRequests(counted)
	s.Cluster, s.handshaker = s.newCluster(), s.newHandshaker()
	s.Integrity = s.newIntegrity(damage)
	s.Maintenance, s.Snapshots = s.newMaintenance(), s.newSnapshots()
	s.Monitor = s.newMonitor(counted)
	s.handshaker.ReleaseOf = s.Monitor.ReleaseOf
	s.preference, s.upgrade = s.newPreference(), s.newUpgrade()
	s.pacer = snapshotPacer{
		fixed: c.Tuning.SnapshotSendRate, store: s.store, rates: s.Monitor.Meter.Rates,
		logBytes: cmp.Or(c.Limits.LogCatchUpBytes, replica.DefaultLogCatchUpBytes),
	}
	return nil
}

// assembleRequests creates the request pipeline, and the services for keys, leases and users.
func (s *Server) assembleRequests(counted *traffic.History) {
	c := &s.cfg
	s.Leases = &leases.Service{Local: s.Local, Auth: s.Auth, Store: s.store}
	s.Leases.OpenLessor(s.store, s.Admission.LeaseRevoked)
	s.Requests = request.New(s.Local, s.Auth, request.Config{
		Store:     s.store,
		Admission: s.Admission, Space: s.Space, Lessor: s.Leases.Lessor, Tasks: s.tasks,
		MinLeaseTTL: c.MinLeaseTTL(), Traffic: counted, SendRate: &s.pacer.Controller,
	})
	s.Space.Propose, s.Leases.Requests = s.Requests.Propose, s.Requests
	s.Keys = &keys.Service{
		Local: s.Local, Auth: s.Auth, Requests: s.Requests, Store: s.store, Retention: s.retention,
	}
	s.Accounts = access.NewAccounts(s.Auth.Authorizer, s.Requests.Command,
		func() *pb.ResponseHeader { return s.Local.FillHeader(nil) }, s.Local.Bounded)
}

// retention implements keys.Service.Retention.
func (s *Server) retention() keys.Retention {
	r := keys.Retention{SpareBytes: s.Space.SpareBytes(s.Disk.IsQuorumShort())}
	if backup := s.Monitor.Backup; backup != nil {
		status := backup.Status()
		r.IsArchived = status != nil && status.Problem == "" && status.Base.Index != 0
	}
	return r
}

// loadJWT returns nil unless --auth-token selects JWTs.
func (c Config) loadJWT() (*auth.JWT, error) {
	jwt, err := c.Authentication.LoadJWT(c.Logger)
	if err != nil {
		return nil, fmt.Errorf("authentication: %w", err)
	}
	return jwt, nil
}

func (s *Server) newAuthorizer(jwt *auth.JWT) *access.Authorizer {
	return access.New(access.Config{
		Authentication: s.cfg.Authentication, JWT: jwt, Store: s.store, Logger: s.cfg.Logger,
		AdmitPassword: s.Admission.BeginPasswordCheck,
		CatchUp:       s.Local.Barrier,
		Expired:       s.isExpiredOnLeader,
		Unconfirmed:   s.isAccessUnconfirmed,
		Unguarded: func(req proto.Message) bool {
			return s.extensions.UnguardedWrite != nil && s.extensions.UnguardedWrite(req)
		},
		Changed: s.Watches.Recheck,
		Denied:  func(ctx context.Context, err error) { s.Auth.Audit.RecordDenial(ctx, err) },
		LoggedIn: func(ctx context.Context, operation, user string, err error) {
			s.Requests.ReportLogin(ctx, operation, user, err)
		},
	})
}

func (s *Server) newCluster() *members.Service {
	c := &s.cfg
	service := &members.Service{Local: s.Local, Auth: s.Auth, Gone: c.Gone}
	s.book.changed = make(chan struct{}, 1)
	service.OpenManager(membership.Manager{
		Rules: c.Rules, Tick: c.TickInterval, Changed: s.book.changed,
		CheckReplacement: c.CheckReplacement,
		CheckRemoval: func(ctx context.Context, m store.Member) error {
			if c.CheckRemoval == nil {
				return nil
			}
			return c.CheckRemoval(ctx, m.Name, m.ID == s.Local.ID() || s.Local.Connected(m.ID))
		},
	})
	return service
}

func (s *Server) newMaintenance() *maintenance.Service {
	service := &maintenance.Service{
		Local: s.Local, Auth: s.Auth, Requests: s.Requests, Store: s.store, Integrity: s.Integrity,
		Tasks: s.tasks,
	}
	service.OpenChecker(integrity.Checker{
		CheckSchedule: s.cfg.CheckSchedule, Since: s.since, Requested: new(atomic.Bool),
	})
	return service
}

func (s *Server) newSnapshots() *maintenance.Snapshots {
	return &maintenance.Snapshots{
		Local: s.Local, Auth: s.Auth, Admission: s.Admission, Store: s.store,
		Supported: s.cfg.supportedVersion(), Revocations: s.cfg.RevocationLists,
	}
}

func (s *Server) newMonitor(counted *traffic.History) *monitor.Service {
	c := &s.cfg
	from := &monitor.Sources{
		Local: s.Local, Store: s.store, Admission: s.Admission, Audit: s.Auth.Audit,
		Histories: s.handshaker.Histories, Integrity: s.Integrity, Quota: s.Space.Quota,
		LeaseCounts: s.Leases.Lessor.Counts, RequestCounts: s.Requests.Counts,
		WatchCounts: s.Watches.Hub.Counts,

		Supported: c.supportedVersion(), FS: c.FS, DataDir: c.DataDir, Version: c.Version,
		ForceNewCluster: c.ForceNewCluster, HoldUpgrade: c.HoldUpgrade,
		LeaderPriority: c.LeaderPriority,
	}
	meter := &monitor.Meter{Sources: from, Applies: &s.applies, Network: &monitor.Network{
		Sources: from, Reports: s.Reports, Enabled: c.Observer != nil,
		Prober: bootstrap.PeerClient{TLS: c.PeerTLS, Dialer: c.PeerDialer}.Prober(),
	}}
	inspector := &monitor.Inspector{
		Sources: from, Meter: meter, StatePath: s.dir.StatePath, VerifyFiles: s.VerifyFiles,
		Machine: c.Machine, Safeguards: c.Safeguards, FoundDiskFull: s.Disk.HasFailedWithin,
		OldCopies: func() ([]string, int64) {
			corrupt, _ := s.store.KeptDatabases() // CheckFiles reports an unreadable directory
			return datadir.OldCopies(c.FS, c.DataDir, c.LogDir, corrupt)
		},
	}
	return &monitor.Service{
		Sources: from, Meter: meter, Inspector: inspector, Auth: s.Auth, Reports: s.Reports,
		Traffic: counted, InitialRevision: s.handshaker.InitialRevision,
		InitialHash: s.handshaker.InitialHash, Preflight: s.preflight,
	}
}

// VerifyFiles checks the data directory of the running member; see datadir.Verify.
func (s *Server) VerifyFiles() (id datadir.Identity, err error) {
	err = s.dir.Exclusively(func() (err error) {
		id, err = datadir.Verify(s.cfg.FS, s.cfg.DataDir, s.cfg.LogDir)
		return err
	})
	return id, err
}
