package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// Alarm lists, raises or disarms alarms, depending on req.Action.
func (s *Server) Alarm(ctx context.Context, req *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if req.Action != pb.AlarmRequest_GET {
		return write[*pb.AlarmResponse](ctx, s, &pb.InternalRaftRequest{Alarm: req})
	}
	if err := s.barrier(ctx, false); err != nil {
		return nil, err
	}
	if err := s.requireUserUnless(ctx, s.unguarded().Basic); err != nil {
		return nil, err
	}
	return &pb.AlarmResponse{Header: s.header(nil), Alarms: s.store.Alarms(req.Alarm)}, nil
}

// ActiveAlarms returns the active alarms in this member's local state, sorted by type and member.
func (s *Server) ActiveAlarms() []*pb.AlarmMember { return s.store.Alarms(pb.AlarmType_NONE) }

// raise activates an alarm for a member.
func (s *Server) raise(ctx context.Context, kind pb.AlarmType, member uint64) error {
	return s.propose(auth.Internal(ctx), &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: kind, MemberID: member,
	}})
}

// readBarrier is like barrier, for reads of keys. It also applies checkReadable.
func (s *Server) readBarrier(ctx context.Context, serializable bool) error {
	if err := s.checkReadable(serializable); err != nil {
		return err
	}
	return s.barrier(ctx, serializable)
}

// checkReadable rejects a read of corrupt data (invariant R30), and a stale read on a member that
// has no data yet. That member would report every key as absent, and not know of authentication.
func (s *Server) checkReadable(serializable bool) error {
	switch {
	case s.store.AlarmActive(pb.AlarmType_CORRUPT, s.id):
		return store.ErrCorrupt
	case serializable && !s.hasData():
		return ErrJoining
	}
	return nil
}
