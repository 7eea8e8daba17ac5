package recovery

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// Source is an open state of an old group.
type Source struct {
	State storage.Machine

	group   uint64      // 0 if unknown
	highest group.Index // the highest index in the archive, which may be beyond the state
}

// FromArchive returns the source for a state into which an archive has been replayed.
func FromArchive(state storage.Machine, done *archive.Restored) *Source {
	id, _ := strconv.ParseUint(done.Group, 16, 64) // as written by package host
	return &Source{State: state, group: id, highest: done.HighestIndex}
}

// clockWrongBump is added to the old group's last index if the clock is evidently wrong.
const clockWrongBump = 1 << 32

// firstIndex returns the index at which a new group starts, and whether the clock was usable.
//
// No backup records how far the lost members got, or whether it was restored before. A group
// appends less than one entry per microsecond, so an index that starts at or below the Unix time in
// microseconds stays below it. That time therefore exceeds every index of every earlier group.
func firstIndex(highest group.Index, now time.Time) (first group.Index, clockOK bool) {
	if micros := now.UnixMicro(); now.UTC().Year() >= 2000 && group.Index(micros) > highest {
		return group.Index(micros), true
	}
	return highest + clockWrongBump, false
}

// startGroup makes the data of an old Raft group the initial state of the new group g. It applies
// an entry at index first that makes g.Member the only voter, and flushes the state to disk.
func startGroup(state storage.Machine, g hoststate.NewGroup, first group.Index) error {
	command, err := g.Command()
	if err != nil {
		return err
	}
	// Terms serve as fencing tokens too. A group holds less than one election per millisecond.
	term := max(state.Position().Term+1, group.Term(first/1000))
	err = state.Apply([]group.Entry{{
		Index: first, Term: term, Commands: [][]byte{command},
	}}, group.Position{
		Index: first, Term: term, ConfigIndex: first,
		Config: group.Configuration{Voters: []group.MemberID{g.Member.ID}},
	})
	if err != nil {
		return err
	}
	if !slices.Equal(state.Members().Peers, []hoststate.Peer{g.Member}) {
		return fmt.Errorf("the state ends in the middle of a batch of entries: restore another " +
			"point in time")
	}
	return state.Flush()
}
