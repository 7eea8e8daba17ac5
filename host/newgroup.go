package host

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// A restore and ForceNewCluster both turn the state of an old group into the first state of a new
// one. The new group has its own ID, so members of the old group cannot replicate with it.

// kindNewGroup is the command that starts a new group. It is applied offline and never logged.
const kindNewGroup = 255

// newGroup is the payload of a kindNewGroup command.
type newGroup struct {
	ID, From uint64 // the new and the old group
	Member   Peer
	// KeepSessions lets clients retry the calls that were in flight when the old group stopped.
	KeepSessions bool
}

// ancestry holds the result of Recall until a member opens the State.
type ancestry struct {
	recalled *restored
	cleanUp  func() error // deletes the temporary files of recalled
}

func (a *ancestry) origin() *ancestry { return a }

// discard closes the recalled state, if there is one.
func (a *ancestry) discard() error {
	old := *a
	if *a = (ancestry{}); old.recalled == nil {
		return nil
	}
	return errors.Join(old.recalled.state.Close(), old.cleanUp())
}

// restored is an open state of an old group.
type restored struct {
	state   machine
	group   uint64 // 0 if unknown
	highest Index  // the highest index in the archive, which may be beyond the state
}

// clockWrongBump is added to the old group's last index if the clock is evidently wrong.
const clockWrongBump = 1 << 32

// firstIndex returns the index at which a new group starts, and whether the clock was usable.
//
// No backup records how far the lost members got, or whether it was restored before. A group
// appends less than one entry per microsecond, so an index that starts at or below the Unix time in
// microseconds stays below it. That time therefore exceeds every index of every earlier group.
func firstIndex(highest Index, now time.Time) (first Index, clockOK bool) {
	if micros := now.UnixMicro(); now.UTC().Year() >= 2000 && Index(micros) > highest {
		return Index(micros), true
	}
	return highest + clockWrongBump, false
}

// startGroup makes the data of an old Raft group the initial state of the new group g. It applies
// an entry at index first that makes g.Member the only voter, and flushes the state to disk.
func startGroup(state machine, g newGroup, first Index) error {
	command, err := json.Marshal(g)
	if err != nil {
		return err
	}
	// Terms serve as fencing tokens too. A group holds less than one election per millisecond.
	term := max(state.Position().Term+1, group.Term(first/1000))
	err = state.Apply([]group.Entry{{
		Index: first, Term: term, Commands: [][]byte{append([]byte{kindNewGroup}, command...)},
	}}, group.Position{
		Index: first, Term: term, ConfigIndex: first,
		Config: group.Configuration{Voters: []MemberID{g.Member.ID}},
	})
	if err != nil {
		return err
	}
	if !slices.Equal(state.records().members().Peers, []Peer{g.Member}) {
		return fmt.Errorf("the state ends in the middle of a batch of entries: restore another " +
			"point in time")
	}
	return state.Flush()
}

// applyNewGroup executes a kindNewGroup command.
func (l *hostState) applyNewGroup(payload []byte) reply {
	var g newGroup
	if err := json.Unmarshal(payload, &g); err != nil {
		return reply{err: err}
	}
	s := &l.sessions
	if g.KeepSessions {
		s.last += 1<<32 + g.ID>>24 // skip the IDs that the lost members may have issued
	} else {
		for s.byUse.Len() > 0 {
			s.evict(s.byUse.Front().Value.(*session), l.changed)
		}
		s.last = firstSession(g.ID)
	}
	if f := *l.features(); f.Checkpoint != nil { // the old voters will never report
		f.Checkpoint = nil
		l.setFeatures(f)
	}
	next := *l.members()
	next.Peers, next.Removed, next.Witness = []Peer{g.Member}, nil, nil
	if g.From != 0 {
		groups := append(slices.Clone(next.RestoredFrom), g.From)
		next.RestoredFrom = groups[max(0, len(groups)-maxAncestors):]
	}
	if l.changed != nil {
		l.changed.set(lastKey, binary.AppendUvarint(nil, s.last))
		l.changed.set(membersKey, next.encode())
	}
	l.setMembers(&next)
	return reply{}
}
