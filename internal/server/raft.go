package server

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// RaftState is a member's Raft status and log status.
type RaftState struct {
	replica.Status
	replica.LogStatus
}

// RaftState returns this member's local Raft state without contacting other members.
func (s *Server) RaftState(ctx context.Context) (RaftState, error) {
	if err := s.authorizer.RequireAdmin(ctx); err != nil {
		return RaftState{}, err
	}
	return RaftState{s.member.Status(), s.member.LogStatus()}, nil
}

// LastEntries returns the most recently applied entries, newest first. It stops after limit
// entries, once their size reaches maxBytes, or at the start of the Raft log. The caller must not
// modify the entries.
func (s *Server) LastEntries(
	ctx context.Context, limit, maxBytes int,
) (entries []*raftpb.Entry, err error) {
	if err := s.authorizer.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	for i := s.store.Position().Index; i > 0 && len(entries) < limit && maxBytes > 0; i-- {
		one, err := s.member.Committed(i, 1)
		if errors.Is(err, raft.ErrCompacted) {
			break
		}
		if err != nil {
			return nil, err
		}
		if len(one) == 0 {
			continue // the store is briefly ahead of the log's commit index
		}
		entries = append(entries, one[0])
		maxBytes -= len(one[0].GetData())
	}
	return entries, nil
}

// Refused returns the commands of an applied entry that the state machine rejected. The second
// result is false if this is not known. It needs no authorization beyond that for reading the
// entry.
func (s *Server) Refused(index group.Index) (store.Rejections,
	bool) {
	return s.store.Rejected(index)
}

// VerifyLeader returns nil if this member is the leader and a quorum has confirmed that since the
// call began. Otherwise, if it is not or no longer the leader, it returns ErrNotLeader.
func (s *Server) VerifyLeader(ctx context.Context) error {
	if err := s.authorizer.RequireAdmin(ctx); err != nil {
		return err
	}
	before := s.member.Leadership()
	if before.Role != replica.Leader {
		return ErrNotLeader
	}
	if err := s.barrier(ctx, false); err != nil {
		return err
	}
	// A member that is the leader in the same term before and after was the leader throughout, so
	// the quorum confirmed this member and not another leader.
	if after := s.member.Leadership(); after.Role != replica.Leader || after.Term != before.Term {
		return ErrNotLeader
	}
	return nil
}

// Barrier waits until this member has applied every write that was acknowledged before the call,
// and returns an index that it has applied.
func (s *Server) Barrier(ctx context.Context) (group.Index, error) {
	if err := s.authorizer.RequireAdmin(ctx); err != nil {
		return 0, err
	}
	ctx, cancel := s.bounded(ctx)
	defer cancel()
	return s.member.Read(ctx)
}

// ErrNothingNew is returned by Flush if there is nothing to flush.
var ErrNothingNew = errors.New("all applied entries are already durable")

// Flush makes all applied entries durable in the database, so that a restart need not replay them
// and the Raft log can be truncated. It returns ErrNothingNew if they already are.
func (s *Server) Flush(ctx context.Context) (err error) {
	end, err := s.beginAdmin(ctx, "Flush")
	if err != nil {
		return err
	}
	defer end(&err)
	if s.member.LogStatus().Durable >= s.member.Status().Applied {
		return ErrNothingNew
	}
	if err := s.member.Flush(ctx); err != nil {
		return fmt.Errorf("failed to flush the database: %w", err)
	}
	return nil
}

// TransferLeadership transfers leadership to a voter, or to the most up-to-date voter if to is 0,
// and waits for the transfer to complete. It must be called on the leader.
func (s *Server) TransferLeadership(ctx context.Context, to group.MemberID) (err error) {
	end, err := s.beginAdmin(ctx, "MoveLeader", "member", to)
	if err != nil {
		return err
	}
	defer end(&err)
	if s.member.Leadership().Role != replica.Leader {
		return ErrNotLeader
	}
	if target, known := s.lookUp(to); to != 0 && (!known || target.IsLearner || to == s.id) {
		return ErrBadTransferee
	}
	ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout())
	defer cancel()
	err = s.member.TransferLeadership(ctx, to)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ErrTransferTimeout, err)
	}
	return err
}
