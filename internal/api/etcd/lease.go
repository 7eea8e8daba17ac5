package etcd

import (
	"context"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// leaseServer implements the etcdserverpb.Lease service.
type leaseServer struct {
	pb.UnimplementedLeaseServer
	member *Member
	// pipelined counts the keep-alives in flight on all streams, and slow those that have a
	// goroutine.
	pipelined, slow atomic.Int64
}

func (s *leaseServer) LeaseGrant(
	ctx context.Context, req *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	return respond(s.member.Leases.LeaseGrant(ctx, req))
}

func (s *leaseServer) LeaseRevoke(
	ctx context.Context, req *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	return respond(s.member.Leases.LeaseRevoke(ctx, req))
}

func (s *leaseServer) LeaseTimeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	return respond(s.member.Leases.LeaseTimeToLive(ctx, req))
}

func (s *leaseServer) LeaseLeases(
	ctx context.Context, req *pb.LeaseLeasesRequest,
) (*pb.LeaseLeasesResponse, error) {
	return respond(s.member.Leases.LeaseLeases(ctx, req))
}
