package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/server/migrator"
	"github.com/kvorum/kvorum/internal/server/preference"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// memberService is the peer RPC service through which the leader reports replication progress.
const memberService = "kvorum.server.v1.Members"

func (s *Server) memberPeerService() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: memberService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			{MethodName: "Progress", Handler: peerMethod((*Server).peerProgress)},
			{MethodName: redirectMethod, Handler: peerMethod((*Server).peerRedirect)},
			{MethodName: preference.Method, Handler: peerMethod(func(
				s *Server, ctx context.Context, offer *wrapperspb.BytesValue,
			) (*emptypb.Empty, error) {
				return s.preference.HandleOffer(ctx, offer)
			})},
		},
	}
}

// peerProgress returns the leader's view of replication progress as JSON.
func (s *Server) peerProgress(
	ctx context.Context, _ *emptypb.Empty,
) (*wrapperspb.BytesValue, error) {
	all, err := s.member.Progress(ctx)
	if err != nil {
		return nil, err
	}
	if all == nil {
		return nil, lease.ErrNotLeader
	}
	b, err := json.Marshal(all)
	return wrapperspb.Bytes(b), err
}

// Progress returns the leader's ID and its view of every member's replication progress. It waits
// for a leader until ctx is done or the request timeout expires.
func (s *Server) Progress(
	ctx context.Context,
) (leader group.MemberID, all []core.Progress, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, s.RequestTimeout(), ErrTimeout)
	defer cancel()
	for {
		leader, changed := s.member.LeaderChanged()
		if leader != 0 {
			if all, err = s.progressAt(ctx, leader); err == nil && all != nil {
				return leader, all, nil
			}
			if errors.Is(err, ErrAfterCutover) {
				return leader, nil, migrator.AfterCutover("the leader's replication progress")
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if leader == 0 {
				err = replica.ErrNoLeader
			}
			return leader, nil, fmt.Errorf("failed to get replication progress from the leader: %w",
				errorOr(err, context.Cause(ctx)))
		case <-s.member.Done():
			return leader, nil, replica.ErrStopped
		}
	}
}

func errorOr(err, other error) error {
	if err != nil {
		return err
	}
	return other
}

func (s *Server) progressAt(
	ctx context.Context, leader group.MemberID,
) (all []core.Progress, err error) {
	if leader == s.id {
		return s.member.Progress(ctx)
	}
	conn, err := s.peers.Conn(leader)
	if err != nil {
		return nil, err
	}
	resp := &wrapperspb.BytesValue{}
	if err := conn.Invoke(ctx, "/"+memberService+"/Progress", &emptypb.Empty{}, resp); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(resp.Value, &all); err != nil {
		return nil, fmt.Errorf("failed to decode replication progress: %w", err)
	}
	return all, nil
}
