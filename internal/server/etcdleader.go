package server

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/migration/etcdfollow"
	"github.com/kvorum/kvorum/replica/group"
)

// maxEtcdRevocations limits the expired leases that are being revoked at once in etcd's protocol,
// which needs one entry for each.
const maxEtcdRevocations = 128

const (
	// etcdCheckpointSeconds is etcd's interval between lease checkpoints. Shorter leases have none.
	etcdCheckpointSeconds = 300
	// maxEtcdCheckpoints limits the lease checkpoints in one entry, as in etcd.
	maxEtcdCheckpoints = 1000
)

// clearEtcdCheckpoints runs before this member renews leases as the leader of term.
//
// etcd 3.5 can hold lease checkpoints that the store does not record. A renewal would not clear
// them, and the next etcd leader would let the lease expire early.
func (s *Server) clearEtcdCheckpoints(ctx context.Context, term group.Term) error {
	if v, _ := s.store.ClusterVersion(); !s.following() ||
		!etcdapply.PredatesCheckpoints(v.String()) {
		return nil
	}
	return s.orderAllAsEtcd(ctx, term, etcdCheckpointResets(s.store.Leases()))
}

// etcdCheckpointResets returns the requests that restore the full TTL of every lease for which etcd
// may have a checkpoint.
func etcdCheckpointResets(leases []lease.Lease) (out []*pb.InternalRaftRequest) {
	var all []*pb.LeaseCheckpoint
	for _, l := range leases {
		if l.TTL > etcdCheckpointSeconds {
			all = append(all, &pb.LeaseCheckpoint{ID: int64(l.ID)})
		}
	}
	for chunk := range slices.Chunk(all, maxEtcdCheckpoints) {
		out = append(out, &pb.InternalRaftRequest{
			LeaseCheckpoint: &pb.LeaseCheckpointRequest{Checkpoints: chunk},
		})
	}
	return out
}

// orderAsEtcd proposes a command of the lessor while this member leads in etcd's protocol.
func (s *Server) orderAsEtcd(ctx context.Context, req *pb.InternalRaftRequest) error {
	ext, err := command.ExtensionOf(req)
	if err != nil {
		return err
	}
	return s.orderAllAsEtcd(ctx, ext.Term, etcdLeaseRequests(req, ext))
}

// orderAllAsEtcd proposes any number of requests that are valid only in term.
func (s *Server) orderAllAsEtcd(
	ctx context.Context, term group.Term, requests []*pb.InternalRaftRequest,
) error {
	for chunk := range slices.Chunk(requests, maxEtcdRevocations) {
		err := s.proposeAsEtcdLeader(ctx, term, chunk)
		if errors.Is(err, etcdfollow.ErrCutOver) {
			return store.ErrLeaderChanged
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// etcdLeaseRequests converts a command of the lessor to etcd's requests.
//
// It keeps only the checkpoints that restore the full TTL. An etcd leader that runs without lease
// checkpoints never clears a remaining TTL, and would renew the lease by only that much.
func etcdLeaseRequests(
	req *pb.InternalRaftRequest, ext command.Extension,
) (out []*pb.InternalRaftRequest) {
	for _, id := range ext.Expired {
		out = append(out, &pb.InternalRaftRequest{
			LeaseRevoke: &pb.LeaseRevokeRequest{ID: int64(id)},
		})
	}
	for _, c := range req.LeaseCheckpoint.GetCheckpoints() {
		if c.Remaining_TTL == 0 {
			out = append(out, &pb.InternalRaftRequest{
				LeaseCheckpoint: &pb.LeaseCheckpointRequest{Checkpoints: []*pb.LeaseCheckpoint{c}},
			})
		}
	}
	return out
}

// proposeAsEtcdLeader proposes requests as root and waits until they have been applied. A lease
// that no longer exists is not an error.
func (s *Server) proposeAsEtcdLeader(
	ctx context.Context, term group.Term, requests []*pb.InternalRaftRequest,
) (err error) {
	var pending []proposal
	for _, req := range requests {
		if table := s.store.Auth(); table.Enabled() {
			req.Header = &pb.RequestHeader{Username: auth.Root, AuthRevision: table.Revision()}
		}
		var p proposal
		if p, err = s.etcd.follower.propose(req, term); err != nil {
			break
		}
		pending = append(pending, p)
	}
	for _, p := range pending {
		var cause error
		select {
		case <-p.Done():
		case <-ctx.Done():
			cause = context.Cause(ctx)
		}
		response, failed := resultOf(p, cause)
		if r, ok := response.(*store.Result); ok && !errors.Is(r.Err, store.ErrLeaseNotFound) {
			failed = r.Err
		}
		err = errorOr(err, failed)
	}
	return err
}
