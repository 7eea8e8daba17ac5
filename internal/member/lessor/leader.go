package lessor

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// Service is the peer RPC service through which followers forward lease requests to the leader. Its
// methods are KeepAlive, KeepAllAlive and TimeToLive, which use etcd's messages, and Inherit.
const Service = "kvorum.server.v1.Leases"

// KeepAlive renews a lease on the leader. It may wait for a pending revocation or checkpoint.
func (l *Lessor) KeepAlive(
	ctx context.Context, req *pb.LeaseKeepAliveRequest,
) (*pb.LeaseKeepAliveResponse, error) {
	id := lease.ID(req.ID)
	for first := true; ; first = false {
		r := l.tracker.BeginRenewal(id)
		switch {
		case r.err != nil:
			return nil, r.err
		case r.deciding != nil:
			select {
			case <-r.deciding:
				continue
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		case r.checkpoint:
			if err := l.resetCheckpoint(ctx, id, r.term); err != nil {
				return nil, err
			}
			r.checkpoint = false
		}
		index, err := l.readIndex(ctx, !first || r.gone)
		if err != nil {
			return nil, err
		}
		if ttl, ok := l.endRenewal(r, index); ok {
			return &pb.LeaseKeepAliveResponse{ID: req.ID, TTL: ttl}, nil
		}
		if !r.gone && !l.tracker.leads(r.term) {
			return nil, lease.ErrNotLeader
		}
	}
}

// resetCheckpoint clears the lease's checkpoint, so that a new leader grants it the full TTL.
func (l *Lessor) resetCheckpoint(ctx context.Context, id lease.ID, term uint64) error {
	err := l.order(ctx, checkpoints([]lease.Lease{{ID: id}}),
		command.Extension{Term: group.Term(term)})
	if errors.Is(err, store.ErrLeaderChanged) {
		return lease.ErrNotLeader
	}
	return err
}

// KeepAllAlive renews a batch of leases on the leader with a single quorum confirmation. The
// response lists their TTLs in request order: 0 for a lease that does not exist, and
// renewIndividually for one that needs KeepAlive.
func (l *Lessor) KeepAllAlive(
	ctx context.Context, req *pb.LeaseCheckpointRequest,
) (*pb.LeaseCheckpointRequest, error) {
	begun := make([]Renewal, len(req.Checkpoints))
	for i, c := range req.Checkpoints {
		begun[i] = l.tracker.BeginRenewal(lease.ID(c.ID))
	}
	index, err := l.readIndex(ctx, false)
	if err != nil {
		return nil, err
	}
	resp := &pb.LeaseCheckpointRequest{Checkpoints: make([]*pb.LeaseCheckpoint, len(begun))}
	for i, r := range begun {
		ttl, ok := l.endRenewal(r, index)
		if !ok {
			ttl = renewIndividually
		}
		resp.Checkpoints[i] = &pb.LeaseCheckpoint{ID: int64(r.id), Remaining_TTL: ttl}
	}
	return resp, nil
}

// TimeToLive returns the remaining TTL of a lease. It must be called on the leader.
func (l *Lessor) TimeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	resp := &pb.LeaseTimeToLiveResponse{ID: req.ID, TTL: -1}
	if err := l.member.CatchUp(ctx); err != nil {
		return nil, err
	}
	id := lease.ID(req.ID)
	found, ok := l.member.Store().LookUpLease(id)
	var keys []string
	if ok && req.Keys {
		found, keys, ok = l.member.Store().Lease(id)
	}
	if !ok {
		return resp, nil
	}
	left, term, err := l.Remaining(id)
	if errors.Is(err, lease.ErrNotFound) { // revoked concurrently
		return resp, nil
	}
	if err != nil {
		return nil, err
	}
	if !l.tracker.leads(term) {
		return nil, lease.ErrNotLeader
	}
	resp.TTL, resp.GrantedTTL = int64(left/time.Second), found.TTL
	joined := []byte(strings.Join(keys, "")) // instead of an allocation for each key
	resp.Keys = slices.Grow(resp.Keys, len(keys))
	for _, key := range keys {
		resp.Keys, joined = append(resp.Keys, slices.Clip(joined[:len(key)])), joined[len(key):]
	}
	return resp, nil
}

// ForwardTimeToLive is like TimeToLive, but can be called on any member.
func (l *Lessor) ForwardTimeToLive(
	ctx context.Context, req *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	there := func(
		ctx context.Context, leader group.MemberID, req *pb.LeaseTimeToLiveRequest,
	) (*pb.LeaseTimeToLiveResponse, error) {
		resp := &pb.LeaseTimeToLiveResponse{}
		return resp, l.callLeader(ctx, leader, "TimeToLive", req, resp)
	}
	return atLeader(ctx, l, req, l.TimeToLive, there)
}

// callLeader calls a method of Service on the leader. Unless ctx is done, any failure is returned
// as lease.ErrNotLeader, so that the caller retries, possibly with a new leader.
func (l *Lessor) callLeader(
	ctx context.Context, leader group.MemberID, method string, req, resp any,
) error {
	conn, err := l.member.Conn(leader)
	if err != nil {
		return fmt.Errorf("%w: %w", lease.ErrNotLeader, err)
	}
	led, end := l.whileLeader(ctx, leader)
	defer end()
	err = conn.Invoke(led, "/"+Service+"/"+method, req, resp,
		grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: forward request to the leader: %w", lease.ErrNotLeader, err)
}

// whileLeader returns a child of ctx that is canceled when the leader changes, because the old
// leader may never respond.
func (l *Lessor) whileLeader(
	ctx context.Context, leader group.MemberID,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	now, changed := l.member.LeaderChanged()
	if now != leader {
		cancel()
		return ctx, cancel
	}
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
