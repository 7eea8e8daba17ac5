package maintenance

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica/group"
)

// Hash returns the rolling hash of all changes, folded to 32 bits. It is equal on members that have
// applied the same entries.
func (s *Service) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	if err := s.Auth.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	defer func(began time.Time) {
		s.Local.Observer.Took(local.HashAll, time.Since(began))
	}(time.Now())
	h := s.Store.Hash()
	return &pb.HashResponse{Header: s.Local.FillHeader(nil), Hash: nonZeroHash(uint32(h ^ h>>32))},
		nil
}

// nonZeroHash maps 0 to 1, because the JSON gateway omits zero fields.
func nonZeroHash(h uint32) uint32 { return max(h, 1) }

// HashKV returns a checksum of the keys at the requested revision (0 for the current one). It is
// equal on all members, and is not changed by compacting to that revision. Before the cutover from
// etcd, it is etcd's checksum instead.
func (s *Service) HashKV(ctx context.Context, req *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.Auth.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	if err := s.Local.AwaitRevision(ctx, req.Revision); err != nil {
		return nil, err
	}
	if etcd := s.Local.Etcd(); etcd != nil {
		if resp, err := etcd.HashKV(ctx, req.Revision); resp != nil || err != nil {
			return resp, err
		}
	}
	resp, err := s.hashAt(ctx, req.Revision, mvcc.HashRetained)
	if err == nil {
		resp.Hash = nonZeroHash(resp.Hash)
	}
	return resp, err
}

// hashKV returns the checksum that members compare with each other, which includes the history. Its
// definition must not change, because members of different releases compare it.
func (s *Service) hashKV(ctx context.Context, req *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return s.hashAt(ctx, req.Revision, mvcc.HashHistory)
}

func (s *Service) hashAt(
	ctx context.Context, rev int64, of mvcc.HashScope,
) (*pb.HashKVResponse, error) {
	began := time.Now()
	h, err := s.Store.HashAt(ctx, rev, of)
	if err != nil {
		return nil, err
	}
	s.Local.Observer.Hashed(time.Since(began))
	return &pb.HashKVResponse{
		Header: s.Local.FillHeader(&pb.ResponseHeader{Revision: h.Newest}),
		Hash:   h.Hash, CompactRevision: h.CompactRevision, HashRevision: h.Revision,
	}, nil
}

func (s *Service) peerCheckpoints(context.Context, *emptypb.Empty) (*wrapperspb.BytesValue, error) {
	return wrapperspb.Bytes(integrity.EncodeCheckpoints(s.Store.Checkpoints())), nil
}

// OpenChecker connects a Checker that has its intervals to this member.
func (s *Service) OpenChecker(c integrity.Checker) {
	c.Cluster, c.Logger = checkerCluster{s.Local, s}, s.Local.Logger
	s.Checker = c
}

// checkerCluster implements integrity.Cluster.
type checkerCluster struct {
	*local.Member
	s *Service
}

func (c checkerCluster) Checkpoints() []store.Checkpoint { return c.s.Store.Checkpoints() }
func (c checkerCluster) CompactRevision() int64          { return c.s.Store.CompactRevision() }

func (c checkerCluster) HashKV(
	ctx context.Context, req *pb.HashKVRequest,
) (*pb.HashKVResponse, error) {
	return c.s.hashKV(ctx, req)
}

func (c checkerCluster) RaiseCorrupt(ctx context.Context, id group.MemberID) error {
	return c.s.Requests.Propose(ctx, &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: uint64(id),
	}})
}
