package recovery

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// A recovery can lose acknowledged writes, whereas a quorum has all of them. This file finds the
// quorums that make a recovery unnecessary.

// judgeRunningQuorum returns why a member that has a quorum rules out a recovery, or proceed.
// selected is set if the operator has named a source.
func (s *Survey) judgeRunningQuorum(member *Source, selected bool) verdict {
	switch {
	case member.cannotRestart:
		return quorumWithCorruptLog
	case slices.ContainsFunc(s.Sources, (*Source).trailsArchive):
		return quorumBehindArchive
	case s.isLeftBehindBy(member):
		return quorumOfAnotherRecovery
	case s.logical && selected:
		// That is how an operator resolves a logical cluster's conflict while one side runs.
		return proceed
	}
	return quorumIsRunning
}

// isLeftBehindBy reports whether peer serves a recovered cluster that lacks the member to recover.
func (s *Survey) isLeftBehindBy(peer *Source) bool {
	return peer.hasQuorum && peer.recovered != nil &&
		!slices.ContainsFunc(peer.recovered, s.Sources[0].is)
}

// trailsArchive reports whether a store on a running machine has lost entries that its archive has.
func (s *Source) trailsArchive() bool {
	for _, p := range s.clusters {
		if p.ArchiveAhead {
			return true
		}
	}
	return s.archiveAhead
}

// judgeStoppedQuorum returns whether starting the surviving members is enough, or else proceed.
// The survivors include members that are already running without a quorum.
func (s *Survey) judgeStoppedQuorum() verdict {
	survivors, voters := s.survivingVoters(), s.voterCount()
	// Unlike the archive, an old copy can end with entries that were never committed.
	newest := newestOf(slices.DeleteFunc(slices.Clone(s.Sources), (*Source).isOldCopy))
	switch {
	case s.haveLostEntries(survivors, newest):
		return proceed
	case voters > 0 && quorum.Reached(len(survivors), voters, false):
		return membersFormQuorum
	case 2*len(survivors) == voters && s.witnessCompletes(survivors):
		return witnessCompletesQuorum
	}
	return proceed
}

// haveLostEntries reports whether the archive is ahead of all usable members. Even a quorum of them
// then lacks committed entries, for example because it has bootstrapped again on empty disks.
// Newest ignores the other members, including a survivor with a corrupt database.
func (s *Survey) haveLostEntries(survivors []*Source, newest *Source) bool {
	if newest == nil || newest.State != Restorable {
		return false
	}
	// A logical cluster's running members may have elected a leader since they were queried, and
	// that leader may have written the newer entries.
	running := slices.ContainsFunc(survivors, func(m *Source) bool { return m.State == Running })
	return !s.logical || !running
}

func (s *Survey) voterCount() (voters int) {
	for _, m := range s.members {
		if !m.Learner {
			voters++
		}
	}
	return voters
}

// survivingVoters returns one source for each voter that could take part in an election.
func (s *Survey) survivingVoters() (survivors []*Source) {
	// A member with a corrupt database still votes, but only an intact voter can repair it.
	repairable := slices.ContainsFunc(s.Sources, func(m *Source) bool {
		return m.voter && m.usable()
	})
	counted := make(map[string]bool) // two directories may be copies of one member
	for _, m := range s.Sources {
		canVote := m.usable() || (m.isCorrupt() && repairable)
		if m.voter && canVote && !counted[m.ID] {
			counted[m.ID] = true
			survivors = append(survivors, m)
		}
	}
	return survivors
}

// witnessCompletes reports whether half of the voters can rely on the witness for their quorum.
func (s *Survey) witnessCompletes(voters []*Source) bool {
	w := s.Witness
	switch {
	case !w.votes() || !w.elects(voters):
		return false
	case s.options.From != "" && w.record.Engaged:
		// The operator has chosen a source, so an absent member that has engaged the witness may be
		// the other side of a conflict. The terms of the two sides are unrelated, so that member
		// could win the next election.
		return slices.ContainsFunc(voters, w.isEngagedBy)
	}
	return true
}

// votes reports whether the witness exists and can be part of a quorum.
func (w *Witness) votes() bool { return w != nil && w.Problem == "" }

// elects reports whether the witness would vote for one of the given voters if all of them were
// running. It follows the voting rule in replica/core/witnessvote.go.
func (w *Witness) elects(voters []*Source) bool {
	// An engaged witness has acknowledged entries together with one member, and does not know how
	// many. It votes only if that member takes part, or for a log from a later term.
	engagerTakesPart := slices.ContainsFunc(voters, func(s *Source) bool {
		return w.isEngagedBy(s) && !w.postdates(s)
	})
	return slices.ContainsFunc(voters, func(s *Source) bool {
		hasItsEntries := !w.record.Engaged || engagerTakesPart || s.Term > uint64(w.record.Term)
		return hasItsEntries && w.reachedBy(s)
	})
}

func (w *Witness) isEngagedBy(s *Source) bool { return s.ID == w.record.Member.String() }

// postdates reports whether s is a directory from before its member engaged the witness. Only a
// stopped, local directory shows its number of starts.
func (w *Witness) postdates(s *Source) bool {
	return !s.remote && s.State != Running && s.starts < raftlog.Starts(w.record.Boot)
}

// reachedBy reports whether the log of source is at least as complete as the record's mark.
func (w *Witness) reachedBy(source *Source) bool {
	if source.Term == 0 { // an archive that ends with a base snapshot
		return source.Index >= w.Index
	}
	return cmp.Or(cmp.Compare(source.Term, w.Term), cmp.Compare(source.Index, w.Index)) >= 0
}
