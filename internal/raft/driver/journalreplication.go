package driver

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

// Appended records whether entries replace a part of the log. Only the event loop may call it.
func (j *Journal) Appended(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	if first := group.Index(entries[0].GetIndex()); first <= j.last.Index {
		j.replaced(first, entries[0].GetTerm())
	}
	last := entries[len(entries)-1]
	j.last = history.Point{Term: group.Term(last.GetTerm()), Index: group.Index(last.GetIndex())}
}

func (j *Journal) replaced(first group.Index, term uint64) {
	e := JournalEvent{FirstReplaced: first, LastReplaced: j.last.Index}
	if first == j.last.Index {
		j.add(e, "%v overwrites its uncommitted entry %d with one of term %d",
			j.cfg.Self, first, term)
	} else {
		j.add(e, "%v overwrites its uncommitted entries %d to %d, starting with one of term %d",
			j.cfg.Self, first, j.last.Index, term)
	}
}

// SnapshotAccepted records that a snapshot replaces the log. Only the event loop may call it.
func (j *Journal) SnapshotAccepted(at history.Point) {
	j.last = at
	j.add(JournalEvent{}, "%v installs a snapshot in the place of the log up to entry %d",
		j.cfg.Self, at.Index)
}

// Reconfigured records the configuration that the entry at index has produced.
func (j *Journal) Reconfigured(index group.Index, c group.Configuration) {
	voters := withWitness(c.Voters, c.Witness)
	switch {
	case len(c.VotersOutgoing) > 0:
		j.add(JournalEvent{},
			"entry %d begins joint consensus: a decision needs a majority of %v, and "+
				"a majority of %v", index, withWitness(c.VotersOutgoing, c.WitnessOutgoing), voters)
	case len(c.Learners) > 0:
		j.add(JournalEvent{}, "entry %d sets the voters to %v, and the learners to %v",
			index, voters,
			slices.Clone(c.Learners))
	default:
		j.add(JournalEvent{}, "entry %d sets the voters to %v", index, voters)
	}
}

func withWitness(voters []group.MemberID, witness group.MemberID) []group.MemberID {
	voters = slices.Clone(voters)
	if witness != 0 {
		voters = append(voters, witness)
	}
	return voters
}
