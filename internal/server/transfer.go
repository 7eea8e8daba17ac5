package server

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/replica/group"
)

// RequestLeader transfers leadership to a voter and waits until that member is the leader. Unlike
// MoveLeader, it can be called on any member. It requires the root role.
func (s *Server) RequestLeader(ctx context.Context, to group.MemberID) (err error) {
	end, err := s.beginAdmin(ctx, "MoveLeader", "member", to)
	if err != nil {
		return err
	}
	defer end(&err)
	if target, known := s.lookUp(to); !known || target.IsLearner {
		return ErrBadTransferee
	}
	if s.member.Leadership().Leader == to {
		return nil
	}
	s.cfg.Logger.Info("leadership transfer starting", "transferee-member-id", to.String())
	ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout())
	defer cancel()
	err = s.member.TransferLeadership(ctx, to)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ErrTransferTimeout, err)
	}
	return err
}
