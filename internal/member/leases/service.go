package leases

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/request"
)

// Store is the part of store.Store that this package uses.
type Store interface {
	Lease(id lease.ID) (l lease.Lease, keys []string, ok bool)
	LeaseKeyCount(id lease.ID) int
	Leases() []lease.Lease
	LookUpLease(id lease.ID) (lease.Lease, bool)
}

// Service grants, renews and lists leases. Its methods are safe for concurrent use.
type Service struct {
	Local    *local.Member
	Auth     *request.Guard
	Requests *request.Pipeline
	Store    Store
	// Hold, if not nil, keeps the time of all leases from running until it is closed.
	Hold <-chan struct{}
	// Lessor is set by OpenLessor.
	Lessor *lessor.Lessor
}

// LeaseGrant grants a lease. An ID of 0 is replaced by a random one, and a TTL below the minimum is
// raised. Both happen before the proposal, because Apply must be deterministic and independent of
// this member's configuration.
func (s *Service) LeaseGrant(
	ctx context.Context, req *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	return request.Call[*pb.LeaseGrantResponse](ctx, s.Requests, req)
}

// LeaseRevoke removes a lease and deletes its keys, all in one revision.
func (s *Service) LeaseRevoke(
	ctx context.Context, req *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	if req.ID == 0 {
		return nil, store.ErrLeaseNotFound
	}
	return request.Call[*pb.LeaseRevokeResponse](ctx, s.Requests, req)
}

// LeaseKeepAlive renews a lease, forwarding to the leader if necessary. The TTL in the response is
// 0 if the lease does not exist.
func (s *Service) LeaseKeepAlive(
	ctx context.Context, req *pb.LeaseKeepAliveRequest,
) (*pb.LeaseKeepAliveResponse, error) {
	return request.Call[*pb.LeaseKeepAliveResponse](ctx, s.Requests, req)
}

// LeaseTimeToLive returns the remaining TTL of a lease according to the leader, and its keys if
// req.Keys is set. The TTL is -1 if the lease does not exist.
func (s *Service) LeaseTimeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	unguarded := s.Auth.Unguarded().Basic && !req.Keys
	if err := s.Auth.RequireUserUnless(ctx, unguarded); err != nil {
		return nil, err
	}
	resp, err := s.Lessor.ForwardTimeToLive(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.Header = s.Local.FillHeader(nil); unguarded {
		return resp, nil
	}
	// The leader does not see the caller's credentials, so check the returned keys here.
	if _, err := s.Auth.Allow(ctx, func(table *auth.State, who auth.Identity) error {
		return access.MayReadKeys(table, who, resp.Keys)
	}); err != nil {
		return nil, err
	}
	return resp, nil
}

// LeaseLeases lists the leases, sorted by ID.
func (s *Service) LeaseLeases(
	ctx context.Context, _ *pb.LeaseLeasesRequest,
) (*pb.LeaseLeasesResponse, error) {
	scan, err := s.Requests.BeginScan(ctx, nil)
	defer scan.End()
	if err != nil {
		return nil, err
	}
	if err := s.Local.Barrier(ctx); err != nil {
		return nil, err
	}
	var allowed access.Access
	if !s.Auth.Unguarded().Disruptive {
		if allowed, err = s.Auth.Allow(ctx, s.Auth.MayReadLeases); err != nil {
			return nil, err
		}
	}
	resp := &pb.LeaseLeasesResponse{Header: s.Local.FillHeader(nil)}
	for _, l := range s.Store.Leases() {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: int64(l.ID)})
	}
	return resp, allowed.Validate()
}
