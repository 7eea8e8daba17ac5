package lessor

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Store is the part of store.Store that a Lessor uses.
type Store interface {
	FeatureLevel() uint64
	Lease(id lease.ID) (l lease.Lease, keys []string, ok bool)
	Leases() []lease.Lease
	LookUpLease(id lease.ID) (lease.Lease, bool)
	Position() group.Position
	RevokeCost(id lease.ID) mvcc.DeleteCost
}

// Member is the member on which a Lessor runs. Its methods are safe for concurrent use.
type Member interface {
	ID() group.MemberID
	Store() Store
	Leadership() core.Status
	LeaderChanged() (group.MemberID, <-chan struct{})
	Done() <-chan struct{}
	BeginReadIndex() (*replica.Reading, error)
	// CatchUp waits until this member has applied every write acknowledged before the call.
	CatchUp(ctx context.Context) error
	// Order proposes an internal command and waits until it is applied.
	Order(ctx context.Context, req *pb.InternalRaftRequest) error
	// Conn returns a connection to another member.
	Conn(id group.MemberID) (grpc.ClientConnInterface, error)
	// Within applies the request timeout to ctx.
	Within(ctx context.Context) (context.Context, context.CancelFunc)
}

// Config configures a Lessor.
type Config struct {
	// Expired, if set, is called on the leader for each lease that has expired, with the keys that
	// it had just before. It must not block.
	Expired func(id lease.ID, keys []string)
	Member  Member
	// Grace is the time that a new leader adds to each lease: one election timeout.
	Grace time.Duration
	// Granted, if set, is called with the TTL of each granted lease.
	Granted func(ttl time.Duration)
	// Revoked, if set, is called on every member for each lease that has ended. It must not block.
	Revoked func(lease.ID)
	// BeginTerm, if set, must succeed before the leader of term renews or expires a lease.
	BeginTerm func(ctx context.Context, term group.Term) error
	Logger    *slog.Logger
}

// Lessor renews and expires leases. It implements lease.Observer and is safe for concurrent use.
type Lessor struct {
	cfg      Config
	member   Member
	tracker  *Tracker
	renewals *renewals
	expiry   atomic.Pointer[expiryRun] // the latest, or nil

	granted, revoked, renewed, expired atomic.Uint64
}

// Counts holds the lease counters since startup. Granted and Revoked count entries applied on this
// member. Renewed and Expired count its work as the leader.
type Counts struct{ Granted, Revoked, Renewed, Expired uint64 }

// New returns a Lessor. Leases expire only while RunExpiry is running.
func New(cfg Config) *Lessor {
	return &Lessor{
		cfg: cfg, member: cfg.Member, tracker: NewTracker(memberState{cfg.Member}),
		renewals: newRenewals(),
	}
}

// Counts returns the lease counters.
func (l *Lessor) Counts() Counts {
	return Counts{
		Granted: l.granted.Load(), Revoked: l.revoked.Load(), Renewed: l.renewed.Load(),
		Expired: l.expired.Load(),
	}
}

// leaderRetry is the delay before a failed RPC to the leader is retried.
const leaderRetry = 50 * time.Millisecond

// atLeader runs a request on the leader: with local if this member is the leader, otherwise with
// remote. It retries, so the request must be idempotent.
func atLeader[Q, R any](
	ctx context.Context, l *Lessor, req Q, local func(context.Context, Q) (R, error),
	remote func(context.Context, group.MemberID, Q) (R, error),
) (R, error) {
	var none R
	ctx, cancel := l.member.Within(ctx)
	defer cancel()
	pause := time.NewTimer(time.Hour)
	defer pause.Stop()
	for {
		leader, changed := l.member.LeaderChanged()
		started := l.tracker.Expirer.Changed()
		var resp R
		var err error
		switch leader {
		case 0:
			err = replica.ErrNoLeader
		case l.member.ID():
			resp, err = local(ctx, req)
		default:
			resp, err = remote(ctx, leader, req)
		}
		if !errors.Is(err, lease.ErrNotLeader) && !errors.Is(err, replica.ErrNoLeader) {
			return resp, err
		}
		pause.Reset(leaderRetry)
		var retry <-chan time.Time
		if leader != 0 && leader != l.member.ID() {
			retry = pause.C
		}
		select {
		case <-changed:
		case <-started:
		case <-retry:
		case <-l.member.Done():
			return none, replica.ErrStopped
		case <-ctx.Done():
			if errors.Is(err, replica.ErrNoLeader) {
				return none, err
			}
			return none, context.Cause(ctx)
		}
	}
}

// memberState implements State.
type memberState struct{ Member }

func (m memberState) LookUpLease(id lease.ID) (lease.Lease, bool) {
	return m.Store().LookUpLease(id)
}

// LeaseKeyCount counts a long key several times, so that a batch of expiries fits into memory.
func (m memberState) LeaseKeyCount(id lease.ID) int {
	return int(m.Store().RevokeCost(id).WriteBytes / mvcc.DeleteBytes(1, 0))
}

func (m memberState) Applied() group.Index { return m.Store().Position().Index }
func (memberState) Now() time.Time         { return time.Now() }
