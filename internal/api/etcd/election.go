package etcd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/kv/lockqueue"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
)

// electionServer implements the v3electionpb.Election service with ordinary keys and leases.
type electionServer struct {
	v3electionpb.UnimplementedElectionServer
	member *Member
}

// These errors have etcd's texts.
var (
	errMissingLeaderKey = errors.New(`"leader" field must be provided`)
	errNotElected       = errors.New("election: not leader")
	errNoneElected      = errors.New("election: no leader")
)

// errCandidacyExpired is returned to a candidate whose lease expires while it waits to be elected.
var errCandidacyExpired = errors.New("election: session is expired")

// concurrencyStatus converts an error of the Lock or Election service to a gRPC status. As in etcd,
// the code is Unknown for everything except context errors.
func concurrencyStatus(err error) error {
	err = Status(err)
	switch status.Code(err) {
	case codes.Canceled, codes.DeadlineExceeded:
		return err
	}
	return status.Error(codes.Unknown, status.Convert(err).Message())
}

// Campaign blocks until the caller is elected. Leader.Rev in the response is the fencing token.
func (s *electionServer) Campaign(
	ctx context.Context, req *v3electionpb.CampaignRequest,
) (*v3electionpb.CampaignResponse, error) {
	w, _, err := acquire(ctx, s.member, req.Name, req.Lease, req.Value, true)
	if err != nil {
		return nil, queueStatus(err, errCandidacyExpired)
	}
	leader := &v3electionpb.LeaderKey{Name: req.Name, Key: w.Key, Rev: w.Created, Lease: w.Lease}
	return &v3electionpb.CampaignResponse{Header: w.Enqueued, Leader: leader}, nil
}

// Proclaim updates the leader's value, provided that the caller is still the leader.
func (s *electionServer) Proclaim(
	ctx context.Context, req *v3electionpb.ProclaimRequest,
) (*v3electionpb.ProclaimResponse, error) {
	if req.Leader == nil {
		return nil, concurrencyStatus(errMissingLeaderKey)
	}
	lease, err := leaseOf(ctx, s.member, req.Leader.Lease)
	if err != nil {
		return nil, concurrencyStatus(err)
	}
	w := lockqueue.Waiter{Key: req.Leader.Key, Created: req.Leader.Rev, Lease: lease}
	header, err := w.Update(ctx, queueMember{s.member}, req.Value)
	if err != nil {
		return nil, queueStatus(err, errNotElected)
	}
	return &v3electionpb.ProclaimResponse{Header: header}, nil
}

// Resign gives up leadership. It does nothing if the caller is no longer the leader.
func (s *electionServer) Resign(
	ctx context.Context, req *v3electionpb.ResignRequest,
) (*v3electionpb.ResignResponse, error) {
	if req.Leader == nil {
		return nil, concurrencyStatus(errMissingLeaderKey)
	}
	w := lockqueue.Waiter{Key: req.Leader.Key, Created: req.Leader.Rev}
	resp, err := w.Release(ctx, queueMember{s.member})
	if err != nil {
		return nil, concurrencyStatus(err)
	}
	return &v3electionpb.ResignResponse{Header: resp.Header}, nil
}

// Leader returns the key and value of the current leader.
func (s *electionServer) Leader(
	ctx context.Context, req *v3electionpb.LeaderRequest,
) (*v3electionpb.LeaderResponse, error) {
	header, kv, err := s.elected(ctx, req.Name)
	if err == nil && kv == nil {
		err = errNoneElected
	}
	if err != nil {
		return nil, concurrencyStatus(err)
	}
	return &v3electionpb.LeaderResponse{Header: header, Kv: kv}, nil
}

// elected returns the oldest key of the named election, or nil if there is none.
func (s *electionServer) elected(
	ctx context.Context, name []byte,
) (*pb.ResponseHeader, *mvccpb.KeyValue, error) {
	prefix, end := lockqueue.Range(name)
	resp, err := s.member.Keys.Range(ctx, &pb.RangeRequest{
		Key: prefix, RangeEnd: end, Limit: 1, SortTarget: pb.RangeRequest_CREATE,
		SortOrder: pb.RangeRequest_ASCEND,
	})
	if err != nil || len(resp.Kvs) == 0 {
		return resp.GetHeader(), nil, err
	}
	return resp.Header, resp.Kvs[0], nil
}

// Observe streams the leader's key and value whenever they change. A short-lived leader may be
// skipped, but the latest leader is always reported.
func (s *electionServer) Observe(
	req *v3electionpb.LeaderRequest, stream grpc.ServerStreamingServer[v3electionpb.LeaderResponse],
) error {
	for {
		if err := s.observeOne(stream, req.Name); err != nil {
			return concurrencyStatus(err)
		}
	}
}

// observeOne streams the current leader's values until its key is deleted. If there is no leader,
// it waits for a candidate.
func (s *electionServer) observeOne(
	stream grpc.ServerStreamingServer[v3electionpb.LeaderResponse], name []byte,
) error {
	ctx := stream.Context()
	header, kv, err := s.elected(ctx, name)
	if err != nil {
		return err
	}
	if kv == nil {
		prefix, end := lockqueue.Range(name)
		first := func(mvcc.Event, int64) (bool, error) { return false, nil }
		return follow(ctx, s.member,
			watch.Spec{
				Key: prefix, End: end, Start: header.Revision + 1, NoDelete: true,
			}, first)
	}
	if err := stream.Send(&v3electionpb.LeaderResponse{Header: header, Kv: kv}); err != nil {
		return err
	}
	return follow(ctx, s.member, watch.Spec{Key: kv.Key, Start: header.Revision + 1},
		func(e mvcc.Event, revision int64) (bool, error) {
			if e.Deleted {
				return false, nil
			}
			return true, stream.Send(&v3electionpb.LeaderResponse{
				Header: s.member.Local.Header(revision), Kv: e.KV,
			})
		})
}
