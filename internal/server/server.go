package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/internal/server/admission"
	"github.com/kvorum/kvorum/internal/server/archiver"
	"github.com/kvorum/kvorum/internal/server/audit"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/server/integrity"
	"github.com/kvorum/kvorum/internal/server/lessor"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/internal/server/preference"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/internal/server/traffic"
	"github.com/kvorum/kvorum/internal/server/witness"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/dnscache"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// Server is a running member. Its methods are safe for concurrent use.
type Server struct {
	cfg     Config
	id      group.MemberID
	cluster uint64
	disk    string    // ID of this member's data directory
	since   time.Time // start time

	// Storage and replication.
	dir         *datadir.Dir
	identityMu  sync.Mutex // serializes changes to dir while the member runs
	store       *store.Store
	member      engine.Engine
	replica     atomic.Pointer[replica.Member] // nil until it is open, and before the cutover
	peers       engine.Peers
	transport   engine.PeerStatuses
	book        addressBook
	histories   histories
	newPeerURLs []string   // new peer URLs to announce, or nil
	versionMu   sync.Mutex // serializes updates of the cluster version

	// The request path. admission and traffic see every client request; see tracked.go.
	*access.Accounts
	authorizer *access.Authorizer
	admission  *admission.Cluster
	traffic    traffic.History
	hub        *watch.Hub
	lessor     *lessor.Lessor
	setup      setupGate
	space      spaceManager
	sendRate   snapshotPacer
	noSpaceMu  sync.Mutex // held while the NOSPACE alarm is being raised
	// quotaWarned is the Unix time of the last warning that a prefix quota rejects writes.
	quotaWarned atomic.Int64

	// Statistics for Measure and View.
	counts     requestCounts
	rates      rates
	roundTrips roundTrips
	syncs      recentMax // Raft log sync times
	reporters  sync.Map  // of Reporter, by kind; see ServeReport

	// The sources of Health.
	selfTest     selfTest
	logicalFacts atomic.Pointer[LogicalFacts]

	redirector atomic.Pointer[Redirector] // nil until the member serves clients

	// The components, whose goroutines belong to tasks; see components.go.
	tasks      *supervisor.Supervisor
	handshaker *handshaker
	integrity  *integrity.Monitor
	migrator   *migrator.Migrator
	witness    *witness.Manager
	archiver   *archiver.Archiver // nil if no archive is configured
	autopilot  *autopilot.Pilot
	preference *preference.Agent
	audit      *audit.Auditor // nil if there is no audit log

	ready   chan struct{}
	readyAt time.Time     // written before ready is closed
	ended   chan struct{} // closed once the member has stopped and recorded a removal
	failed  atomic.Pointer[error]
	once    sync.Once
	closed  error

	formerArchive string // see FormerArchive
}

// replicaEngine adapts a replica.Member to engine.Engine.
type replicaEngine struct{ *replica.Member }

func (e replicaEngine) Submit(command []byte, p *replica.Proposal) (_ engine.Proposal, err error) {
	*p, err = e.Member.Submit(command)
	return p, err
}

// Open starts a member in cfg.DataDir. It resumes from existing data, or bootstraps a new cluster
// in an empty directory. It returns as soon as the member accepts requests; they block until a
// leader is known. The server takes ownership of the listeners in cfg even if Open fails.
func Open(cfg Config) (*Server, error) {
	s := newServer(cfg)
	if err := s.open(); err != nil {
		s.audit.Close()
		for _, l := range cfg.PeerListeners {
			_ = l.Close()
		}
		if s.dir != nil {
			err = errors.Join(err, s.dir.Close())
		}
		close(s.ended)
		return nil, err
	}
	s.start()
	return s, nil
}

// newServer returns a Server with the parts that need no data directory.
func newServer(cfg Config) *Server {
	cfg = cfg.withDefaults()
	s := &Server{
		cfg: cfg, ready: make(chan struct{}), ended: make(chan struct{}), since: time.Now(),
		space: manualSpace{},
	}
	s.tasks, s.histories.replica = supervisor.New(internals{s}), &s.replica
	s.admission = newAdmission(s)
	s.migrator = s.newMigrator()
	s.lessor = s.newLessor()
	s.ServeReport(topReport, s.reportTop)
	s.integrity = s.newIntegrity()
	return s
}

func (s *Server) open() error {
	following, err := s.cfg.prepareDataDir()
	if err != nil {
		return err
	}
	started := datadir.Started(s.cfg.FS, s.cfg.DataDir)
	if err := s.cfg.validate(!started); err != nil {
		return err
	}
	if err := s.openAuthorizer(); err != nil {
		return err
	}
	if s.cfg.ForceNewCluster && !started {
		return fmt.Errorf("%w: data directory %s has none: correct --data-dir, or omit "+
			"--force-new-cluster to bootstrap a new, empty cluster",
			ErrNoData, s.cfg.DataDir)
	}
	if !started && s.cfg.Join == nil {
		if err := datadir.CheckNoImport(s.cfg.FS, s.cfg.DataDir); err != nil {
			return err
		}
	}
	members := s.cfg.members()
	s.id, s.cluster = s.cfg.ids(members)
	if s.dir, err = datadir.Open(s.cfg.FS, s.cfg.DataDir); err != nil {
		return err
	}
	want := datadir.Identity{
		Cluster: s.cluster, Member: s.id, Name: s.cfg.Name, Joined: s.cfg.Join != nil,
		LogDir: s.cfg.LogDir,
	}
	have, err := s.dir.Claim(want, s.cfg.Join != nil)
	if err != nil {
		return err
	}
	s.cluster, s.id, s.cfg.FS = have.Cluster, have.Member, s.dir.Pin()
	if s.witness, err = s.newWitness(); err != nil {
		return err
	}
	s.migrator.Open(migrator.Directory{FS: s.cfg.FS, Dir: s.dir, IdentityLock: &s.identityMu},
		have.Etcd)
	fresh, err := s.claimDisk(&have)
	if err != nil {
		return err
	}
	if s.autopilot = s.newAutopilot(); s.cfg.Autopilot || s.cfg.Logical != nil {
		s.space = s.autopilot
	}
	if err := s.autopilot.Adopt(fresh && s.cfg.Join == nil); err != nil {
		return err
	}
	if fresh {
		begin := func() error { return s.bootstrap(members) }
		if s.cfg.Join != nil {
			begin = s.bootstrapJoin
		}
		if err := begin(); err != nil {
			return err
		}
	}
	if err := s.openAudit(); err != nil {
		return err
	}
	forced := s.cfg.ForceNewCluster || have.ForceNew == datadir.ForceNewStarted
	if err := s.openStore(following || forced); err != nil {
		return err
	}
	s.handshaker = s.newHandshaker()
	err = errors.Join(s.checkClusterVersion(), s.handshaker.loadInitialState(s.dir, &have))
	if err != nil {
		return errors.Join(err, s.store.Close())
	}
	if s.handshaker.isNewCluster() && s.cfg.Witness != "" {
		s.setup.close()
	}
	s.hub = watch.NewHub(s.store, s.watchOptions())
	s.store.Observe(storeObserver{s.hub, s.admission})
	s.store.ObserveTokens(s.authorizer.Tokens())
	if s.cfg.InitialClusterSet && started {
		s.book.fallback = s.cfg.fallbackURLs
	}
	if err := s.checkNotCopy(); err != nil {
		return errors.Join(err, s.store.Close())
	}
	if s.newPeerURLs, err = s.compareFlags(&have); err != nil {
		return errors.Join(err, s.store.Close())
	}
	alone, err := s.prepareForceNewCluster(&have)
	if err != nil {
		return errors.Join(err, s.store.Close())
	}
	if following {
		return s.followEtcd()
	}
	m, t, err := s.openReplica(s.cfg.PeerListeners, fresh, alone)
	if err != nil {
		return adviseSalvage(err)
	}
	s.member, s.peers, s.transport = replicaEngine{m}, t, t
	if !have.Complete || alone != nil {
		have.Complete = true
		if alone != nil {
			s.witness.Fence()
			have.ForceNew = datadir.ForceNewDone
		}
		if err := s.dir.Write(have); err != nil {
			return errors.Join(err, s.member.Close())
		}
	}
	return nil
}

func (s *Server) storeOptions() store.Options {
	opts := s.cfg.Store
	opts.FS, opts.Dir, opts.Logger = s.cfg.FS, s.dir.StatePath(), s.cfg.Logger
	if l := s.cfg.Logical; l != nil {
		opts.FS = l.StoreFS(opts.FS)
	}
	opts.OpenTables, opts.Sleep = fdlimit.Tables(), time.Sleep
	limitStore(&opts, s.admission.Limits)
	opts.Leases, opts.Members, opts.OnIndexBuild = s.lessor, s.book.update, growInHugePages
	opts.Pruned, opts.Applied = s.observer().Pruned, s.observer().Applied
	opts.PruneUrgently = s.space.PruneUrgently
	opts.Now, opts.SlowApply = time.Now, s.cfg.Tuning.WarnApply
	if opts.SlowApply == 0 {
		opts.SlowApply = DefaultWarnApply
	}
	return opts
}

// openReplica opens the transport and the replica. create allows a new Raft log. If alone is not
// nil, the replica first becomes the only member.
func (s *Server) openReplica(
	listeners []net.Listener, create bool, alone *replica.Alone,
) (*replica.Member, *transport.GRPC, error) {
	h := s.handshaker
	peering := Logical{Dial: func(ctx context.Context, address string) (net.Conn, error) {
		return dnscache.Dial(ctx, &s.cfg.PeerDialer, "tcp", address)
	}}
	if s.cfg.Logical != nil {
		peering = *s.cfg.Logical
	}
	t := transport.NewGRPC(transport.Config{
		Self: s.id, Cluster: s.cluster, Listeners: listeners, ClientTLS: s.cfg.PeerTLS,
		Logger: s.cfg.Logger,
		Disk:   s.disk, Knows: h.configAndLineage, Began: h.EncodeInitialState, Admit: h.admit,
		DiskOf: h.diskOf, Level: store.MaxFeatureLevel,
		Sought: h.checkOwnDisk, Refused: h.handleRejection,
		Register: s.registerPeerServices, StateRate: s.snapshotRate,
		SnapshotBytes: s.estimateSnapshot,
		StateSent:     s.observer().StateSent, StateSends: s.admission.Limits.SnapshotSends,
		QueueBytes: int(min(s.admission.Limits.QueueBytes, transport.DefaultQueueBytes)),
		Port:       peering.Port, Dial: peering.Dial, IdleTicks: s.cfg.ElectionTicks / 2,
	})
	s.book.start(t, s.store.MemberTable())
	limits := s.cfg.Limits.WithQueueBytes(s.admission.Limits.QueueBytes)
	limits.CommandBytes = s.cfg.MaxRequestBytes + requestOverheadBytes
	limits.WaitTicks = int(s.RequestTimeout() / s.cfg.TickInterval)
	state := &timedStore{Store: s.store, server: s}
	m, err := replica.Open(replica.Config{
		ID: s.id, Cluster: s.cluster, FS: s.cfg.FS, Dir: s.dir.LogPath(), Create: create,
		Alone:        alone,
		StateMachine: state, Transport: t, ObserveSync: s.observeSync(),
		ObserveWrite: s.observeWrite(), ObserveAppend: s.lessor.Appended,
		TickInterval: s.cfg.TickInterval, ElectionTicks: s.cfg.ElectionTicks, HeartbeatTicks: 1,
		Limits: limits, Logger: s.cfg.Logger,
		Pipelining: func() bool { return s.store.FeatureLevel() >= 1 },
		Witness:    s.witness.Store,
		StallTicks: -1, // a long request is equally slow on all members
	})
	state.member.Store(m)
	s.replica.Store(m)
	return m, t, err
}

// publish publishes this member's name and client URLs, retrying until it succeeds. It returns
// false if the member stops first.
func (s *Server) publish(ctx context.Context) bool {
	req := &pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
		Member_ID: uint64(s.id),
		MemberAttributes: &membershippb.Attributes{
			Name: s.cfg.Name, ClientUrls: s.cfg.AdvertiseClientURLs,
		},
	}}
	if !s.migrator.Following() { // etcd has no disk IDs
		command.SetExtension(req, command.Extension{Disk: s.disk})
	}
	for {
		err := s.propose(auth.Internal(ctx), req)
		if err == nil {
			return true
		}
		if ctx.Err() != nil || errors.Is(err, replica.ErrStopped) {
			return false
		}
		if errors.Is(err, store.ErrMemberWiped) {
			s.fail(ErrWiped)
			return false
		}
		if s.counts.receiving.Load() != 0 {
			s.cfg.Logger.Info("waiting for a snapshot transfer to complete",
				"hint", `"kvorum status" shows its progress; a restart would repeat it`)
		} else if !errors.Is(err, store.ErrDamaged) { // package integrity reports that
			s.cfg.Logger.Warn("failed to publish local member to cluster; retrying", "error", err,
				"peer-urls", s.cfg.InitialCluster[s.cfg.Name],
				"hint", "start a majority of the members. If this member's address has changed, "+
					"set --initial-advertise-peer-urls; if a majority's have, also set "+
					"--initial-cluster to the new peer URLs")
		}
		select {
		case <-time.After(s.cfg.electionTimeout()):
		case <-ctx.Done():
			return false
		}
	}
}

// runPublish publishes this member and then closes s.ready.
func (s *Server) runPublish(ctx context.Context) {
	if !s.migrator.AwaitSafeToPublish(ctx) || !s.publish(ctx) {
		return
	}
	select {
	case <-s.member.Ready():
	case <-ctx.Done():
		return
	}
	following := s.migrator.Following()
	if s.cfg.Tuning.InitialCorruptCheck && !following {
		if err := s.corruptionChecker().CheckBeforeServing(ctx); err != nil {
			if ctx.Err() == nil {
				s.fail(err)
			}
			return
		}
	}
	if !following {
		s.migrator.RetireEtcdFiles()
		s.decideFirstVersion(ctx)
	}
	if s.handshaker.isNewCluster() {
		s.decideFirstLevel(ctx)
	}
	s.witness.Settle(ctx)
	s.setup.open()
	s.warnOfUnknownLimitedUsers()
	s.migrator.LogAuthRules()
	// Drop the auth tokens that were replayed from the Raft log, because they may have been issued
	// long ago.
	s.authorizer.Tokens().DropAll()
	s.readyAt = time.Now()
	close(s.ready)
	// After the cutover from etcd, publish again, now with the disk ID.
	if s.migrator.StartedFollowing() && !(s.migrator.AwaitCutover(ctx) && s.publish(ctx)) {
		return
	}
	s.raiseFeatureLevel(ctx)
}

// Ready is closed once a leader is known, this member is published, and it has applied every write
// that was acknowledged before it started.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Done is closed when the member has stopped, because of Close or a failure. Err returns the
// reason.
func (s *Server) Done() <-chan struct{} { return s.ended }

// Err returns the error that stopped the member. It is nil while the member runs and after Close.
func (s *Server) Err() error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	return s.member.Err()
}

// fail stops the member with err as the reason.
func (s *Server) fail(err error) {
	s.failed.Store(&err)
	if err := s.member.Close(); err != nil {
		s.cfg.Logger.Warn("failed to stop the member", "error", err)
	}
}

// runStopWatcher waits for the replica to stop. If the member was removed, it records that in the
// data directory.
func (s *Server) runStopWatcher(context.Context) {
	defer close(s.ended)
	<-s.member.Done()
	if err := s.Err(); !errors.Is(err, ErrRemoved) {
		return
	}
	err := s.updateIdentity(func(id *datadir.Identity) { id.Removed = true })
	if err != nil {
		s.cfg.Logger.Warn("failed to record this member's removal in the data directory",
			"error", err)
	}
	s.cfg.Logger.Info("this member was removed from the cluster; stopping",
		"member-id", s.id.String())
}

// ID returns the member ID.
func (s *Server) ID() group.MemberID { return s.id }

// ClusterID returns the cluster ID.
func (s *Server) ClusterID() uint64 { return s.cluster }

// ReleaseCaches frees the value cache. It is called when the member has been idle for a while.
func (s *Server) ReleaseCaches() { s.store.DropValueCache() }

// MaxRequestBytes returns the size limit of a write request.
func (s *Server) MaxRequestBytes() int { return s.cfg.MaxRequestBytes }

// MaxTxnOps returns the maximum number of operations in a branch of a transaction.
func (s *Server) MaxTxnOps() int { return s.cfg.MaxTxnOps }

// RequestTimeout returns the maximum duration of any request, regardless of the client's deadline.
func (s *Server) RequestTimeout() time.Duration {
	return baseRequestTimeout + 2*s.cfg.electionTimeout()
}

// BeginShutdown is the first step of a graceful shutdown; see replica.Member.BeginShutdown.
func (s *Server) BeginShutdown() {
	s.selfTest.stopping.Store(true)
	if r := s.replica.Load(); r != nil {
		r.BeginShutdown()
	}
}

// HandOver transfers leadership if this member is the leader, so that stopping it does not cost the
// cluster an election timeout.
func (s *Server) HandOver(ctx context.Context) error {
	if s.member.Leadership().Role != replica.Leader || len(s.store.Members()) < 2 {
		return nil
	}
	return s.member.TransferLeadership(ctx, 0)
}

// Close stops the member and unlocks the data directory. Requests in flight fail with
// replica.ErrStopped or with an unknown outcome.
func (s *Server) Close() error {
	s.once.Do(func() {
		s.BeginShutdown()
		err := s.tasks.Stop(s.member.Close)
		s.closed = errors.Join(err, s.store.AfterClose(s.dir.Close))
	})
	return s.closed
}
