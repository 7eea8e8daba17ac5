package local

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/clusterclock"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Store is the part of store.Store that this package uses.
type Store interface {
	AlarmActive(kind pb.AlarmType, member group.MemberID) bool
	Alarms(kind pb.AlarmType) []*pb.AlarmMember
	Auth() *auth.State
	ClusterVersion() (store.Version, bool)
	FeatureLevel() uint64
	MemberTable() store.MemberTable
	Members() []store.Member
	PendingIO() time.Duration
	Position() group.Position
	Revision() int64
}

// RequestLimits holds the settings that limit a single request.
type RequestLimits struct {
	// MaxRequestBytes limits the encoded size of a write request.
	MaxRequestBytes int
	// MaxTxnOps limits the length of each list of compares or operations in a transaction.
	MaxTxnOps int
}

// Policy holds the decisions that several services take from the program that runs the member. The
// zero value suits a member that has its machine to itself.
type Policy struct {
	// SharesMachine is set if another member of the process looks after the machine. That member
	// probes its disk and network, reports its limits, and maintains its old data.
	SharesMachine bool
	// HidesMachine is set if the clients, including root, are not the machine's operators. They
	// see none of its paths, backup locations or resources.
	HidesMachine bool
	// HasRandomID is set if the cluster ID was drawn at random instead of being derived from flags.
	// Two clusters then never have the same ID, and its founders need not compare their data.
	HasRandomID bool
}

// Config describes a Member.
type Config struct {
	ID      group.MemberID
	Cluster uint64
	// Disk is the ID of the data directory.
	Name, Disk string
	Policy     Policy

	ElectionTimeout time.Duration
	RequestLimits

	Store Store
	// Unfit reports whether the database is too corrupt to serve clients.
	Unfit func() bool
	// ClockPeers is clusterclock.Config.Peers.
	ClockPeers func() []clusterclock.Peer
	// Observer may be nil.
	Observer Observer
	Logger   *slog.Logger
}

// Member is the local member of a cluster. Its methods are safe for concurrent use.
type Member struct {
	// Engine, Peers and Transport are nil until the Raft log is open, and then never change.
	engine.Engine
	engine.Peers
	Transport engine.PeerStatuses

	Policy   Policy
	Clock    *clusterclock.Clock // see Now
	Setup    SetupGate
	Observer Observer
	Logger   *slog.Logger

	cfg     Config
	replica atomic.Pointer[replica.Member]
	ready   chan struct{}
	readyAt time.Time // written before ready is closed
	failed  atomic.Pointer[error]

	leaderHint LeaderHint

	slowReads, failedReads atomic.Uint64
}

// New returns a Member that has no engine yet.
func New(cfg Config) *Member {
	if cfg.Observer == nil {
		cfg.Observer = nopObserver{}
	}
	return &Member{
		Policy: cfg.Policy, Observer: cfg.Observer, Logger: cfg.Logger, cfg: cfg,
		Clock: clusterclock.New(clusterclock.Config{Peers: cfg.ClockPeers, Logger: cfg.Logger}),
		ready: make(chan struct{}),
	}
}

// ID returns the member ID.
func (l *Member) ID() group.MemberID { return l.cfg.ID }

// ClusterID returns the cluster ID.
func (l *Member) ClusterID() uint64 { return l.cfg.Cluster }

// Name returns the name of the member and of its machine.
func (l *Member) Name() string { return l.cfg.Name }

// Disk returns the ID of the member's data directory.
func (l *Member) Disk() string { return l.cfg.Disk }

// Replica returns nil until the replica is open, which is only after the cutover from etcd.
func (l *Member) Replica() *replica.Member { return l.replica.Load() }

// SetReplica sets the result of Replica.
func (l *Member) SetReplica(r *replica.Member) { l.replica.Store(r) }

// Ready is closed once a leader is known, this member is published, and it has applied every write
// that was acknowledged before it started.
func (l *Member) Ready() <-chan struct{} { return l.ready }

// MarkReady closes Ready. It must be called at most once.
func (l *Member) MarkReady() {
	l.readyAt = time.Now()
	close(l.ready)
}

// ServedFor returns the time since the member became ready, or 0 if it is not.
func (l *Member) ServedFor() time.Duration {
	if wait.IsClosed(l.ready) {
		return time.Since(l.readyAt)
	}
	return 0
}

// Fail stops the member with err as the reason.
func (l *Member) Fail(err error) {
	l.failed.Store(&err)
	if err := l.Close(); err != nil {
		l.Logger.Warn("failed to stop the member", "error", err)
	}
}

// Err returns the error that stopped the member. It is nil while the member runs and after Close.
func (l *Member) Err() error {
	if err := l.failed.Load(); err != nil {
		return *err
	}
	return l.Engine.Err()
}

// DatabaseStall returns how long the member has applied nothing while its database has waited for
// one file operation, if a peer keeps up. Otherwise it returns 0.
//
// The comparison with a peer is not sufficient. A member that replays a very large command after a
// restart trails the peers that applied it long ago, and another restart would only repeat it.
func (l *Member) DatabaseStall() time.Duration {
	r := l.Replica()
	if r == nil {
		return 0
	}
	stall := r.ApplyStall()
	if stall == 0 {
		return 0
	}
	return min(stall, l.cfg.Store.PendingIO())
}

// restartAfterStall is how long the database may be stalled before the liveness probe fails. It
// leaves time for a volume to fail over.
const restartAfterStall = 30 * time.Second

// Healthy returns nil if this member can serve reads: from local state if serializable is set,
// otherwise with a quorum.
func (l *Member) Healthy(ctx context.Context, serializable bool) error {
	if wait.IsClosed(l.Done()) {
		return replica.ErrStopped
	}
	if stall := l.DatabaseStall(); stall >= restartAfterStall {
		return fmt.Errorf("the database has applied no write for %v: check its disk",
			stall.Round(time.Second))
	}
	if !serializable {
		if l.cfg.Unfit() { // but a liveness probe must not interrupt the repair
			return store.ErrDamaged
		}
		within, cancel := l.Bounded(ctx)
		defer cancel()
		if err := l.Setup.Await(within, auth.Caller{}); err != nil {
			return err
		}
	}
	return l.BarrierUnless(ctx, serializable)
}
