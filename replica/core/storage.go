package core

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/group"
)

// storage implements raft.Storage. Entries come from the log, and the configuration and snapshot
// metadata from the state machine.
type storage struct {
	log       Log
	position  group.Position // at startup
	committed group.Index    // Config.Committed
	current   func() group.Position
	// singleEntry limits Entries to one entry. It is set while a heartbeat response is processed,
	// because Raft then resends unacknowledged entries, and every linearizable read causes a
	// heartbeat. Without the limit, the leader could read and send the same megabyte to a lagging
	// follower a thousand times per second. Full-size appends resume once the follower
	// acknowledges.
	singleEntry bool
	// readErr is the error of a failed read from the disk, on which Raft panics.
	readErr error
}

// check verifies that the log and the state machine are consistent (invariant R3).
func (s *storage) check() error {
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	applied := uint64(s.position.Index)
	if applied+1 < first {
		return fmt.Errorf("%w: entries are missing: the state machine is at index %d, but the "+
			"Raft log starts at index %d; restore the state directory, or remove this member "+
			"from the cluster and add it again", ErrLogMismatch,
			applied, first)
	}
	if applied > last {
		return fmt.Errorf("%w: the Raft log has lost entries: the state machine is at index %d, "+
			"but the log ends at index %d; restore the log directory, or remove this member from "+
			"the cluster and add it again", ErrLogMismatch, applied,
			last)
	}
	if applied == 0 {
		return nil
	}
	term, err := s.log.Term(applied)
	if err != nil {
		return fmt.Errorf("failed to read term of entry %d: %w", applied, err)
	}
	if group.Term(term) != s.position.Term {
		return fmt.Errorf("%w: entry %d has term %d in the Raft log but term %d in the state "+
			"machine: the two do not belong to the same member",
			ErrLogMismatch, applied, term, s.position.Term)
	}
	return nil
}

// InitialState returns the hard state with a recomputed commit index (invariant R3). The commit
// index that an older release stored is unsafe: after a torn write, it may cover old, uncommitted
// entries that the write should have replaced. Only the caller can rule that out, and then
// sets Config.Committed.
func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	hs := &raftpb.HardState{}
	if saved := s.log.HardState(); saved != nil {
		hs = proto.Clone(saved).(*raftpb.HardState)
	}
	committed, err := s.committedChanges()
	if err != nil {
		return nil, nil, err
	}
	hs.Commit = new(max(uint64(s.position.Index), uint64(s.committed), committed))
	if hs.GetTerm() < uint64(s.position.Term) {
		hs.Term, hs.Vote = new(uint64(s.position.Term)), nil
	}
	return hs, s.position.Config.ConfState(), nil
}

// scanBytes limits the size of each read when scanning the log.
const scanBytes = 4 << 20

// committedChanges returns the index of the second-to-last configuration change above the known
// commit index, or 0 if there are fewer than two. That change is committed too, because a leader
// appends a change only after applying the previous one.
//
// The member must apply it before campaigning. Raft is safe only if a candidate's configuration is
// at most one change behind, so that their quorums overlap. Without a commit index, a restarted
// member could be any number of changes behind its own log. For example, member 2 has applied {2},
// and its log holds the joint configuration {2}&{6} followed by {6}. It could elect itself although
// 6 is now the only voter.
func (s *storage) committedChanges() (uint64, error) {
	last, err := s.log.LastIndex()
	if err != nil {
		return 0, err
	}
	var newest, before uint64
	for at := uint64(max(s.position.Index, s.committed)) + 1; at <= last; {
		entries, err := s.Entries(at, last+1, scanBytes)
		if err != nil {
			return 0, fmt.Errorf("failed to read entries from index %d: %w", at, err)
		}
		for _, e := range entries {
			if e.GetType() != raftpb.EntryNormal {
				newest, before = e.GetIndex(), newest
			}
		}
		at = entries[len(entries)-1].GetIndex() + 1
	}
	return before, nil
}

func (s *storage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if s.singleEntry {
		maxSize = 0 // one entry
	}
	entries, err := s.log.Entries(lo, hi, maxSize)
	if err != nil && !errors.Is(err, raft.ErrCompacted) && !errors.Is(err, raft.ErrUnavailable) {
		s.readErr = err
	}
	return entries, err
}
func (s *storage) Term(i uint64) (uint64, error) { return s.log.Term(i) }
func (s *storage) FirstIndex() (uint64, error)   { return s.log.FirstIndex() }
func (s *storage) LastIndex() (uint64, error)    { return s.log.LastIndex() }
func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	p := s.current()
	if p.Index == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index:     new(uint64(p.Index)),
		Term:      new(uint64(p.Term)),
		ConfState: p.Config.ConfState(),
	}}, nil
}

func sameConfiguration(a, b group.Configuration) bool {
	same := func(x, y []group.MemberID) bool { return slices.Equal(sorted(x), sorted(y)) }
	return same(a.Voters, b.Voters) && same(a.Learners, b.Learners) &&
		same(a.VotersOutgoing, b.VotersOutgoing) &&
		same(a.LearnersNext, b.LearnersNext) && a.AutoLeave == b.AutoLeave &&
		a.Witness == b.Witness && a.WitnessOutgoing == b.WitnessOutgoing
}

func sorted(ids []group.MemberID) []group.MemberID {
	out := slices.Clone(ids)
	slices.Sort(out)
	return out
}
