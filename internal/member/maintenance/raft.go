package maintenance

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
func (s *Service) RaftState(ctx context.Context) (RaftState, error) {
	if err := s.Auth.RequireAdmin(ctx); err != nil {
		return RaftState{}, err
	}
	return RaftState{s.Local.Status(), s.Local.LogStatus()}, nil
}

// Protocol is a member's own part in the Raft protocol.
type Protocol struct {
	replica.Status
	// VoteName is the name of the candidate that the member has voted for in its term, or "".
	Name, VoteName string
	// Tail is the end of the log, newest first. It is empty before the cutover from etcd.
	Tail   []*raftpb.Entry
	Events []replica.Event
}

// Protocol contacts no other member. The limits are those of replica.Member.Tail.
func (s *Service) Protocol(ctx context.Context, limit, maxBytes int) (p Protocol, err error) {
	// The indexes are read first. Otherwise, they could cover an entry that was replaced since.
	state, err := s.RaftState(ctx)
	if err != nil {
		return p, err
	}
	p = Protocol{Status: state.Status, Name: s.Local.Name()}
	if state.Vote != 0 && state.VoteTerm == state.Term {
		p.VoteName = s.Local.NameOf(state.Vote)
	}
	// The events precede the entries too, or a replaced entry could be shown as its replacement.
	p.Events = s.Local.RaftEvents(0)
	if r := s.Local.Replica(); r != nil {
		p.Tail, err = r.Tail(limit, maxBytes)
	}
	return p, err
}

// LastEntries returns the most recently applied entries, newest first. It stops after limit
// entries, once their size reaches maxBytes, or at the start of the Raft log. The caller must not
// modify the entries.
func (s *Service) LastEntries(
	ctx context.Context, limit, maxBytes int,
) (entries []*raftpb.Entry, err error) {
	if err := s.Auth.RequireAdmin(ctx); err != nil {
		return nil, err
	}
	for i := s.Store.Position().Index; i > 0 && len(entries) < limit && maxBytes > 0; i-- {
		one, err := s.Local.Committed(i, 1)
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
func (s *Service) Refused(index group.Index) (store.Rejections,
	bool) {
	return s.Store.Rejected(index)
}

// Barrier waits until this member has applied every write that was acknowledged before the call,
// and returns an index that it has applied.
func (s *Service) Barrier(ctx context.Context) (group.Index, error) {
	if err := s.Auth.RequireAdmin(ctx); err != nil {
		return 0, err
	}
	ctx, cancel := s.Local.Bounded(ctx)
	defer cancel()
	return s.Local.Read(ctx)
}

// ErrNothingNew is returned by Flush if there is nothing to flush.
var ErrNothingNew = errors.New("all applied entries are already durable")

// Flush makes all applied entries durable in the database, so that a restart need not replay them
// and the Raft log can be truncated. It returns ErrNothingNew if they already are.
func (s *Service) Flush(ctx context.Context) (err error) {
	end, err := s.Auth.BeginAdmin(ctx, "Flush")
	if err != nil {
		return err
	}
	defer end(&err)
	if s.Local.LogStatus().Durable >= s.Local.Status().Applied {
		return ErrNothingNew
	}
	if err := s.Local.Flush(ctx); err != nil {
		return fmt.Errorf("failed to flush the database: %w", err)
	}
	return nil
}
