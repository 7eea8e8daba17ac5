package members

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// A request for the leader's progress is retried after progressRetryInterval. Each attempt is
// limited to progressTimeout, because a frozen leader never responds.
const progressRetryInterval, progressTimeout = 100 * time.Millisecond, 2 * time.Second

// cluster adapts the local member to membership.Cluster.
type cluster struct {
	*local.Member
	service *Service
}

func (c cluster) CheckQuorum(ctx context.Context, r replica.Reconfiguration) error {
	if c.Etcd() != nil {
		return nil // etcd's members support neither pings nor Progress, so only etcd's rules apply
	}
	now := c.MemberTable().Config
	return quorum.Checker{
		Ping: c.service.Ping, ElectionTimeout: c.ElectionTimeout(), Name: c.NameOf,
		Progress: func(ctx context.Context) ([]core.Progress, error) {
			_, all, err := c.Progress(ctx)
			return all, err
		},
	}.Check(ctx, now, witnessctl.Adjust(now, r))
}

func (c cluster) Reconfigure(
	ctx context.Context, r replica.Reconfiguration, force bool,
) (any, error) {
	return c.service.Witness.ChangeMembers(ctx, r, force, c.Engine.Reconfigure)
}

func (c cluster) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	return c.WithRequestTimeout(ctx)
}

// Progress returns the leader's ID and its view of every member's replication progress. It waits
// for a leader until ctx is done or the request timeout expires.
func (c cluster) Progress(
	ctx context.Context,
) (leader group.MemberID, all []core.Progress, err error) {
	ctx, cancel := c.WithRequestTimeout(ctx)
	defer cancel()
	for {
		leader, changed := c.LeaderChanged()
		if leader != 0 {
			if all, err = c.progressAt(ctx, leader); err == nil && all != nil {
				return leader, all, nil
			}
			if errors.Is(err, engine.ErrAfterCutover) {
				return leader, nil, engine.AfterCutover("the leader's replication progress")
			}
		}
		select {
		case <-changed:
		case <-time.After(progressRetryInterval):
		case <-ctx.Done():
			if leader == 0 {
				err = replica.ErrNoLeader
			}
			return leader, nil, fmt.Errorf("failed to get replication progress from the leader: %w",
				cmp.Or(err, context.Cause(ctx)))
		case <-c.Done():
			return leader, nil, replica.ErrStopped
		}
	}
}

func (c cluster) progressAt(
	ctx context.Context, leader group.MemberID,
) (all []core.Progress, err error) {
	if leader == c.ID() {
		return c.Engine.Progress(ctx)
	}
	conn, err := c.Conn(leader)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, max(progressTimeout, c.ElectionTimeout()))
	defer cancel()
	resp := &wrapperspb.BytesValue{}
	if err := conn.Invoke(ctx, "/"+peerrpc.MemberService+"/Progress", &emptypb.Empty{},
		resp); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(resp.Value, &all); err != nil {
		return nil, fmt.Errorf("failed to decode replication progress: %w", err)
	}
	return all, nil
}

// peerProgress returns the leader's view of replication progress as JSON.
func (s *Service) peerProgress(
	ctx context.Context, _ *emptypb.Empty,
) (*wrapperspb.BytesValue, error) {
	all, err := s.Local.Progress(ctx)
	if err != nil {
		return nil, err
	}
	if all == nil {
		return nil, lease.ErrNotLeader
	}
	b, err := json.Marshal(all)
	return wrapperspb.Bytes(b), err
}

// QuorumProgress confirms that there is a quorum, and returns the leader's view of the members.
func (s *Service) QuorumProgress(ctx context.Context) ([]core.Progress, error) {
	if !s.Local.HasLeader() {
		return nil, replica.ErrNoLeader
	}
	if err := s.Local.Barrier(ctx); err != nil {
		return nil, err
	}
	_, all, err := s.Manager.Cluster.Progress(ctx)
	return all, err
}

// CanLead reports whether a member keeps up with the leader, both in its log and in its database.
func (s *Service) CanLead(ctx context.Context, id group.MemberID) bool {
	leader, all, err := s.Manager.Cluster.Progress(ctx)
	lags := func(p core.Progress) bool { return p.Member == id && p.Lagging }
	return err == nil && core.CaughtUp(all, leader, id) && !slices.ContainsFunc(all, lags)
}
