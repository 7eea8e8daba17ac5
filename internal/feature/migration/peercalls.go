package migration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// maxEtcdRenewals limits the lease renewals of one batch that are in flight to etcd's leader, which
// accepts one lease per HTTP request.
const maxEtcdRenewals = 16

// localMember is the part of local.Member that etcdPeers uses.
type localMember interface {
	LookUp(group.MemberID) (store.Member, bool)
	Leadership() core.Status
	Read(context.Context) (group.Index, error)
}

// etcdPeers makes the calls to other members that bypass Raft, in etcd's peer protocol.
type etcdPeers struct {
	member    localMember
	client    *etcdpeer.Client
	transport *etcdpeer.Transport
}

// PeerStatus implements engine.PeerStatuses.
func (p etcdPeers) PeerStatus(id group.MemberID) transport.PeerStatus {
	return transport.PeerStatus{Since: p.transport.ActiveSince(uint64(id))}
}

// Conn implements engine.Peers.
func (p etcdPeers) Conn(id group.MemberID) (grpc.ClientConnInterface, error) {
	return etcdConn{p, id}, nil
}

// call calls f with each peer URL of a member, until f succeeds or returns one of the final errors.
func (p etcdPeers) call(id group.MemberID, f func(url string) error, final ...error) error {
	err := fmt.Errorf("the peer URLs of member %s are not known yet", id)
	row, _ := p.member.LookUp(id)
	for _, url := range row.PeerURLs {
		if err = f(url); err == nil {
			break
		}
		for _, target := range final {
			if errors.Is(err, target) {
				return err
			}
		}
	}
	return err
}

// Promote promotes a learner before the cutover. Only the leader can check that the learner has
// caught up, so any other member forwards the request. As in etcd, the leader then authenticates
// the caller again, which requires a token.
func (m *Migrator) Promote(ctx context.Context, id group.MemberID) error {
	p := m.etcd.peers
	ctx, cancel := m.local.WithRequestTimeout(ctx)
	defer cancel()
	if err := m.local.Barrier(ctx); err != nil { // waits for a leader
		return err
	}
	leader := m.local.Leadership().Leader
	if leader == 0 || leader == m.local.ID() || !m.following() {
		_, err := m.member.Cluster.Manager.Promote(ctx, id)
		return err
	}
	err := p.call(leader, func(url string) error {
		_, err := p.client.PromoteMember(ctx, url, uint64(id), auth.CallerFrom(ctx).Token)
		return err
	}, etcdpeer.ErrMemberNotFound, etcdpeer.ErrNotLearner, etcdpeer.ErrLearnerNotReady)
	switch {
	case errors.Is(err, etcdpeer.ErrMemberNotFound):
		return store.ErrMemberNotFound
	case errors.Is(err, etcdpeer.ErrNotLearner):
		return store.ErrMemberNotLearner
	case errors.Is(err, etcdpeer.ErrLearnerNotReady):
		return membership.ErrLearnerNotReady
	case err != nil:
		return fmt.Errorf("failed to forward the promotion to etcd's leader %s: %w: check the "+
			"member list, and send the request to the leader's client URL", leader, err)
	}
	if err := m.local.Barrier(ctx); err != nil {
		return fmt.Errorf("%w: %w", replica.ErrUnknown, err)
	}
	return nil
}

// etcdConn translates the lessor's RPCs to a member into etcd's peer protocol, and rejects all
// other RPCs.
type etcdConn struct {
	etcdPeers
	to group.MemberID
}

// Invoke implements grpc.ClientConnInterface.
func (c etcdConn) Invoke(
	ctx context.Context, method string, req, resp any, _ ...grpc.CallOption,
) error {
	var result proto.Message
	var err error
	switch method {
	case "/" + lessor.Service + "/KeepAllAlive":
		result, err = c.keepAllAlive(ctx, req.(*pb.LeaseCheckpointRequest))
	case "/" + lessor.Service + "/TimeToLive":
		result, err = c.timeToLive(ctx, req.(*pb.LeaseTimeToLiveRequest))
	default:
		err = engine.AfterCutover("querying another member")
	}
	if err == nil {
		proto.Merge(resp.(proto.Message), result)
	}
	return err
}

// NewStream implements grpc.ClientConnInterface.
func (etcdConn) NewStream(
	context.Context, *grpc.StreamDesc, string, ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return nil, engine.AfterCutover("querying another member")
}

// keepAllAlive is lessor.Lessor.KeepAllAlive for an etcd leader.
//
// etcd renews a lease for a peer without confirming that it is still the leader. The read barrier
// that follows does confirm it, so any later leader starts its timers after these renewals
// (invariant R20).
func (c etcdConn) keepAllAlive(
	ctx context.Context, req *pb.LeaseCheckpointRequest,
) (*pb.LeaseCheckpointRequest, error) {
	before := c.member.Leadership()
	resp := &pb.LeaseCheckpointRequest{
		Checkpoints: make([]*pb.LeaseCheckpoint, len(req.Checkpoints)),
	}
	errs := make([]error, min(maxEtcdRenewals, len(req.Checkpoints)))
	var next atomic.Int64
	var wait sync.WaitGroup
	for worker := range errs {
		wait.Go(func() {
			for errs[worker] == nil {
				i := int(next.Add(1)) - 1
				if i >= len(req.Checkpoints) {
					return
				}
				renewed := &pb.LeaseCheckpoint{ID: req.Checkpoints[i].ID}
				renewed.Remaining_TTL, errs[worker] = c.renew(ctx, renewed.ID)
				resp.Checkpoints[i] = renewed
			}
		})
	}
	wait.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return resp, c.confirmLeader(ctx, before.Term)
}

// renew returns the TTL of a renewed lease, or 0 if the lease does not exist.
func (c etcdConn) renew(ctx context.Context, id int64) (ttl int64, err error) {
	err = c.call(c.to, func(url string) (err error) {
		ttl, err = c.client.RenewLease(ctx, url, id)
		return err
	}, etcdpeer.ErrLeaseNotFound)
	if errors.Is(err, etcdpeer.ErrLeaseNotFound) {
		return 0, nil
	}
	return ttl, err
}

// timeToLive is lessor.Lessor.TimeToLive for an etcd leader.
func (c etcdConn) timeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (resp *pb.LeaseTimeToLiveResponse, err error) {
	before := c.member.Leadership()
	err = c.call(c.to, func(url string) (err error) {
		resp, err = c.client.LeaseTimeToLive(ctx, url, req)
		return err
	}, etcdpeer.ErrLeaseNotFound)
	if errors.Is(err, etcdpeer.ErrLeaseNotFound) {
		resp, err = &pb.LeaseTimeToLiveResponse{ID: req.ID, TTL: -1}, nil
	}
	if err != nil {
		return nil, err
	}
	return resp, c.confirmLeader(ctx, before.Term)
}

// confirmLeader returns nil if a quorum confirms that the member is still the leader of term.
func (c etcdConn) confirmLeader(ctx context.Context, term group.Term) error {
	if _, err := c.member.Read(ctx); err != nil {
		return err
	}
	if now := c.member.Leadership(); now.Leader != c.to || now.Term != term {
		return lease.ErrNotLeader
	}
	return nil
}
