package migration

import (
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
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

// ClearCheckpoints runs before this member renews leases as the leader of term.
//
// etcd 3.5 can hold lease checkpoints that the store does not record. A renewal would not clear
// them, and the next etcd leader would let the lease expire early.
func (m *Migrator) ClearCheckpoints(ctx context.Context, term group.Term) error {
	if v, _ := m.store.ClusterVersion(); !m.following() ||
		!etcdapply.PredatesCheckpoints(v.String()) {
		return nil
	}
	return m.orderAllAsEtcd(ctx, term, etcdCheckpointResets(m.store.Leases()))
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

// OrderLeases proposes a command of the lessor while this member leads in etcd's protocol.
func (m *Migrator) OrderLeases(ctx context.Context, req *pb.InternalRaftRequest) error {
	ext, err := command.ExtensionOf(req)
	if err != nil {
		return err
	}
	return m.orderAllAsEtcd(ctx, ext.Term, etcdLeaseRequests(req, ext))
}

// orderAllAsEtcd proposes any number of requests that are valid only in term.
func (m *Migrator) orderAllAsEtcd(
	ctx context.Context, term group.Term, requests []*pb.InternalRaftRequest,
) error {
	for chunk := range slices.Chunk(requests, maxEtcdRevocations) {
		err := m.proposeAsEtcdLeader(ctx, term, chunk)
		if errors.Is(err, ErrCutOver) {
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
func (m *Migrator) proposeAsEtcdLeader(
	ctx context.Context, term group.Term, requests []*pb.InternalRaftRequest,
) (err error) {
	var pending []engine.Proposal
	for _, req := range requests {
		if table := m.store.Auth(); table.Enabled() {
			req.Header = &pb.RequestHeader{Username: auth.Root, AuthRevision: table.Revision()}
		}
		var p engine.Proposal
		if p, err = m.etcd.cfg.Follower.Submit(req, term); err != nil {
			break
		}
		pending = append(pending, p)
	}
	for _, p := range pending {
		var response any
		var failed error
		select {
		case <-p.Done():
			response, failed = p.Result()
		case <-ctx.Done():
			response, failed = p.GiveUp(context.Cause(ctx))
		}
		if r, ok := response.(*store.Result); ok && !errors.Is(r.Err, store.ErrLeaseNotFound) {
			failed = r.Err
		}
		err = cmp.Or(err, failed)
	}
	return err
}
