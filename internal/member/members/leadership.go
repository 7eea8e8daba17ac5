package members

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Errors returned for a leadership transfer.
var (
	// ErrNotLeader is returned by MoveLeader on a member that is not the leader.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrBadTransferee is returned by MoveLeader if the target is not a voting member.
	ErrBadTransferee = errors.New("cannot transfer leadership to this member")
	// ErrTransferTimeout is returned by MoveLeader if the target did not become the leader in time.
	// The transfer may still complete. The text is etcd's, which has no gRPC code for it.
	ErrTransferTimeout = errors.New("etcdserver: request timed out, leader transfer took too long")
)

// MoveLeader transfers leadership to a voting member and waits until that member is the leader. It
// must be called on the leader.
func (s *Service) MoveLeader(
	ctx context.Context, req *pb.MoveLeaderRequest,
) (_ *pb.MoveLeaderResponse, err error) {
	begin := s.Auth.BeginAdmin
	if u := s.Auth.Unguarded(); u.Maintenance && u.Disruptive {
		begin = s.Auth.Audit.Begin
	}
	end, err := begin(ctx, "MoveLeader", "member", group.MemberID(req.TargetID))
	if err != nil {
		return nil, err
	}
	defer end(&err)
	if s.Local.Leadership().Role != replica.Leader {
		return nil, ErrNotLeader
	}
	target, known := s.Local.LookUp(group.MemberID(req.TargetID))
	if !known || target.IsLearner {
		return nil, ErrBadTransferee
	}
	if target.ID == s.Local.ID() {
		return &pb.MoveLeaderResponse{}, nil
	}
	s.Local.Logger.Info("leadership transfer starting", "transferee-member-id", target.ID.String())
	ctx, cancel := context.WithTimeout(ctx, s.Local.RequestTimeout())
	defer cancel()
	if err := s.Local.TransferLeadership(ctx, target.ID); err != nil {
		s.Local.Logger.Warn("leadership transfer failed", "transferee-member-id",
			target.ID.String(),
			"error", err)
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", ErrTransferTimeout, err)
		}
		return nil, err
	}
	s.Local.Logger.Info("leadership transfer finished", "new-leader-member-id", target.ID.String())
	return &pb.MoveLeaderResponse{}, nil
}

// RequestLeader transfers leadership to a voter and waits until that member is the leader. Unlike
// MoveLeader, it can be called on any member. It requires the root role.
func (s *Service) RequestLeader(ctx context.Context, to group.MemberID) (err error) {
	end, err := s.Auth.BeginAdmin(ctx, "MoveLeader", "member", to)
	if err != nil {
		return err
	}
	defer end(&err)
	if target, known := s.Local.LookUp(to); !known || target.IsLearner {
		return ErrBadTransferee
	}
	if s.Local.Leadership().Leader == to {
		return nil
	}
	s.Local.Logger.Info("leadership transfer starting", "transferee-member-id", to.String())
	return s.transferTo(ctx, to)
}

// TransferLeadership transfers leadership to a voter, or to the most up-to-date voter if to is 0,
// and waits for the transfer to complete. It must be called on the leader.
func (s *Service) TransferLeadership(ctx context.Context, to group.MemberID) (err error) {
	end, err := s.Auth.BeginAdmin(ctx, "MoveLeader", "member", to)
	if err != nil {
		return err
	}
	defer end(&err)
	if s.Local.Leadership().Role != replica.Leader {
		return ErrNotLeader
	}
	if target, known := s.Local.LookUp(to); to != 0 &&
		(!known || target.IsLearner || to == s.Local.ID()) {
		return ErrBadTransferee
	}
	return s.transferTo(ctx, to)
}

func (s *Service) transferTo(ctx context.Context, to group.MemberID) error {
	ctx, cancel := context.WithTimeout(ctx, s.Local.RequestTimeout())
	defer cancel()
	err := s.Local.TransferLeadership(ctx, to)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ErrTransferTimeout, err)
	}
	return err
}

// VerifyLeader returns nil if this member is the leader and a quorum has confirmed that since the
// call began. Otherwise, if it is not or no longer the leader, it returns ErrNotLeader.
func (s *Service) VerifyLeader(ctx context.Context) error {
	if err := s.Auth.RequireAdmin(ctx); err != nil {
		return err
	}
	before := s.Local.Leadership()
	if before.Role != replica.Leader {
		return ErrNotLeader
	}
	if err := s.Local.Barrier(ctx); err != nil {
		return err
	}
	// A member that is the leader in the same term before and after was the leader throughout, so
	// the quorum confirmed this member and not another leader.
	if after := s.Local.Leadership(); after.Role != replica.Leader || after.Term != before.Term {
		return ErrNotLeader
	}
	return nil
}

// HandOver transfers leadership if this member is the leader, so that stopping it does not cost the
// cluster an election timeout.
func (s *Service) HandOver(ctx context.Context) error {
	if s.Local.Leadership().Role != replica.Leader || len(s.Local.Members()) < 2 {
		return nil
	}
	return s.Local.TransferLeadership(ctx, 0)
}
