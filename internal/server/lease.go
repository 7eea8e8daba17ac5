package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/internal/server/lessor"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// minLeaseTTL returns the minimum lease TTL in seconds. As in etcd, it is 1.5 election timeouts, so
// that a lease can survive a failover.
func (c Config) minLeaseTTL() int64 {
	ticks := 3 * c.ElectionTicks / 2
	return int64(math.Ceil((time.Duration(ticks) * c.TickInterval).Seconds()))
}

// LeaseGrant grants a lease. An ID of 0 is replaced by a random one, and a TTL below minLeaseTTL is
// raised. Both happen before the proposal, because Apply must be deterministic and independent of
// this member's configuration.
func (s *Server) LeaseGrant(
	ctx context.Context, req *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	return call[*pb.LeaseGrantResponse](ctx, s, req)
}

// grant returns the request to propose for a LeaseGrant.
func (s *Server) grant(req *pb.LeaseGrantRequest) *pb.LeaseGrantRequest {
	grant := &pb.LeaseGrantRequest{ID: req.ID, TTL: max(req.TTL, s.cfg.minLeaseTTL())}
	for grant.ID == 0 {
		grant.ID = rand.Int64()
	}
	return grant
}

// LeaseRevoke removes a lease and deletes its keys, all in one revision.
func (s *Server) LeaseRevoke(
	ctx context.Context, req *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	if req.ID == 0 {
		return nil, store.ErrLeaseNotFound
	}
	return call[*pb.LeaseRevokeResponse](ctx, s, req)
}

// LeaseLeases lists the leases, sorted by ID.
func (s *Server) LeaseLeases(
	ctx context.Context, _ *pb.LeaseLeasesRequest,
) (*pb.LeaseLeasesResponse, error) {
	scan, err := s.trackScan(ctx, nil)
	defer scan.endScan()
	if err != nil {
		return nil, err
	}
	if err := s.barrier(ctx, false); err != nil {
		return nil, err
	}
	var allowed access.Access
	if !s.unguarded().Basic {
		if allowed, err = s.authorizer.Allow(ctx, s.authorizer.MayReadLeases); err != nil {
			return nil, err
		}
	}
	resp := &pb.LeaseLeasesResponse{Header: s.header(nil)}
	for _, l := range s.store.Leases() {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: int64(l.ID)})
	}
	return resp, allowed.Validate()
}

// maxLockKeys is the most keys that a lease may have to be considered a lock lease. Larger leases
// serve other purposes and are expensive to scan.
const maxLockKeys = 100

// LockLeases lists the leases that hold or wait for a lock or an election: those with a key
// NAME/ID, where ID is the lease ID in hexadecimal. It reads local state and returns up to limit
// leases, sorted by ID.
func (s *Server) LockLeases(ctx context.Context, limit int) ([]lease.ID, error) {
	scan, err := s.trackScan(ctx, nil)
	defer scan.endScan()
	if err != nil {
		return nil, err
	}
	access, err := s.authorizer.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		return s.authorizer.MayReadLeases(table, who)
	})
	if err != nil {
		return nil, err
	}
	var found []lease.ID
	for _, l := range s.store.Leases() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if n := s.store.LeaseKeyCount(l.ID); n == 0 || n > maxLockKeys {
			continue
		}
		_, keys, _ := s.store.Lease(l.ID)
		end := fmt.Sprintf("/%x", uint64(l.ID))
		if slices.ContainsFunc(keys, func(key string) bool { return strings.HasSuffix(key, end) }) {
			if found = append(found, l.ID); len(found) == limit {
				break
			}
		}
	}
	return found, access.Validate()
}

// KnownLease is a lease in one member's local state. Only the leader knows its remaining TTL.
type KnownLease struct {
	lease.Lease
	// Keys is omitted if there are more than maxLockKeys. KeyCount is always set.
	Keys     []string
	KeyCount int
}

// KnownLeases lists up to limit leases from local state, without a quorum. Lock leases come first,
// and each group is sorted by ID. all is the total number of leases.
func (s *Server) KnownLeases(
	ctx context.Context, limit int,
) (found []KnownLease, all int, err error) {
	ids, err := s.LockLeases(ctx, limit)
	if err != nil {
		return nil, 0, err
	}
	access, err := s.authorizer.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		return s.authorizer.MayReadLeases(table, who)
	})
	if err != nil {
		return nil, 0, err
	}
	leases, locks := s.store.Leases(), len(ids)
	for _, l := range leases {
		if len(ids) == limit {
			break
		}
		if _, isLock := slices.BinarySearch(ids[:locks], l.ID); !isLock {
			ids = append(ids, l.ID)
		}
	}
	for _, id := range ids {
		l, ok := s.store.LookUpLease(id)
		known := KnownLease{Lease: l, KeyCount: s.store.LeaseKeyCount(id)}
		if known.KeyCount <= maxLockKeys {
			_, known.Keys, _ = s.store.Lease(id)
		}
		if ok {
			found = append(found, known)
		}
	}
	return found, len(leases), access.Validate()
}

// LeaseKeepAlive renews a lease, forwarding to the leader if necessary. The TTL in the response is
// 0 if the lease does not exist.
func (s *Server) LeaseKeepAlive(
	ctx context.Context, req *pb.LeaseKeepAliveRequest,
) (*pb.LeaseKeepAliveResponse, error) {
	return call[*pb.LeaseKeepAliveResponse](ctx, s, req)
}

// LeaseTimeToLive returns the remaining TTL of a lease according to the leader, and its keys if
// req.Keys is set. The TTL is -1 if the lease does not exist.
func (s *Server) LeaseTimeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	unguarded := s.unguarded().Basic && !req.Keys
	if err := s.requireUserUnless(ctx, unguarded); err != nil {
		return nil, err
	}
	resp, err := s.lessor.ForwardTimeToLive(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.Header = s.header(nil); unguarded {
		return resp, nil
	}
	// The leader does not see the caller's credentials, so check the returned keys here.
	if _, err := s.authorizer.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		return access.MayReadKeys(table, who, resp.Keys)
	}); err != nil {
		return nil, err
	}
	return resp, nil
}

// pendingKeepAlive is a keep-alive in flight.
type pendingKeepAlive struct {
	server   *Server
	who      auth.Caller
	resp     *pb.LeaseKeepAliveResponse
	renewing lessor.PendingRenewal
	// err is the result, or ErrSlow. ended is set once Resume has produced the result.
	err   error
	ended bool
}

// start implements operation. It takes the header first, so that the response never has a revision
// at which the lease may already be gone.
func (k *pendingKeepAlive) start() {
	s, id := k.server, k.resp.ID
	k.resp.Header = s.header(nil)
	_, k.err = s.authorizer.AllowNow(k.who, s.authorizer.MayRenew(id))
	if k.err != nil && s.unguarded().Basic {
		k.err = nil
	}
	if k.err == nil {
		if k.renewing = s.lessor.Begin(lease.ID(id)); k.renewing.Done() == nil {
			k.err = ErrSlow
		}
	}
}

// Done implements PendingRequest.
func (k *pendingKeepAlive) Done() <-chan struct{} {
	if k.err != nil || k.ended {
		return closed
	}
	return k.renewing.Done()
}

// Finish implements PendingRequest.
func (k *pendingKeepAlive) Finish(cause error) (proto.Message, error) {
	if !k.ended && k.err == nil {
		var ok bool
		if k.resp.TTL, ok = k.renewing.End(cause); !ok {
			k.err = ErrSlow
		}
	}
	switch {
	case errors.Is(k.err, ErrSlow) && cause != nil:
		return nil, cause
	case k.err != nil:
		return nil, k.err
	}
	return k.resp, nil
}

// Resume implements PendingRequest. It renews the lease on the slow path, which can wait for a
// credential check, a checkpoint or a new leader.
func (k *pendingKeepAlive) Resume(ctx context.Context) {
	k.ended = true
	a := k.server.authorizer
	if k.err = nil; !k.server.unguarded().Basic {
		_, k.err = a.AllowCaller(ctx, k.who, a.MayRenew(k.resp.ID))
	}
	if k.err == nil {
		k.resp.TTL, k.err = k.server.lessor.Renew(ctx, lease.ID(k.resp.ID))
	}
}

// lessorMember adapts a Server to lessor.Member.
type lessorMember struct{ *Server }

func (l lessorMember) Store() *store.Store               { return l.store }
func (l lessorMember) Leadership() core.Status           { return l.member.Leadership() }
func (l lessorMember) Done() <-chan struct{}             { return l.member.Done() }
func (l lessorMember) CatchUp(ctx context.Context) error { return l.barrier(ctx, false) }

func (l lessorMember) BeginReadIndex() (*replica.Reading, error) {
	return l.member.BeginReadIndex()
}

func (l lessorMember) Order(ctx context.Context, req *pb.InternalRaftRequest) error {
	if l.migrator.Following() {
		return l.migrator.OrderAsEtcd(ctx, req)
	}
	return l.propose(auth.Internal(ctx), req)
}

func (l lessorMember) Conn(id group.MemberID) (grpc.ClientConnInterface, error) {
	return l.peers.Conn(id)
}

func (l lessorMember) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeoutCause(ctx, l.RequestTimeout(), ErrTimeout)
	bounded, early := l.bounded(ctx)
	return bounded, func() { early(); cancel() }
}

// newLessor creates the lessor. It is called before the Server is open.
func (s *Server) newLessor() *lessor.Lessor {
	cfg := lessor.Config{
		Member: lessorMember{s}, Grace: s.cfg.electionTimeout(), Logger: s.cfg.Logger,
		BeginTerm: s.migrator.ClearEtcdCheckpoints,
		Revoked:   func(id lease.ID) { s.admission.LeaseRevoked(id) },
	}
	if s.cfg.Audit != nil {
		cfg.Expired = func(id lease.ID, keys []string) { s.audit.RecordExpiry(id, keys) }
	}
	if s.cfg.Observer != nil {
		cfg.Granted = s.cfg.Observer.LeaseGranted
	}
	return lessor.New(cfg)
}
