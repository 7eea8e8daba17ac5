package recovery

import "slices"

// This file decides which source survives a recovery. The simple rule is to take the newest one.
// The steps around it keep a recovery from losing writes that could have been kept:
//
//  1. Nothing is recovered next to a cluster that runs, or that another recovery has created.
//  2. A source is selected: the one that the operator names, or else the provably newest.
//  3. The member to recover must be able to take that source: in place, which keeps a copy of its
//     previous data, or by a restore into its empty directory.

// verdict is the outcome of a choice. All but proceed change nothing; refusal.go has the remedies.
type verdict string

const (
	proceed verdict = "" // nothing speaks against the recovery

	// Step 1.
	quorumIsRunning         verdict = "quorum is running"
	quorumWithCorruptLog    verdict = "quorum with a corrupt log"
	quorumBehindArchive     verdict = "quorum behind the archive"
	quorumOfAnotherRecovery verdict = "quorum of another recovery"
	witnessIsFenced         verdict = "witness is fenced"
	rehearsalOnOriginal     verdict = "rehearsal on the original"

	// Step 2.
	noSuchSource           verdict = "no such source"
	sourceIsUnusable       verdict = "source is unusable"
	historiesConflict      verdict = "histories conflict"
	membersFormQuorum      verdict = "members form a quorum"
	witnessCompletesQuorum verdict = "witness completes a quorum"
	logDiskIsMissing       verdict = "log disk is missing"
	newestIsUnknown        verdict = "newest is unknown"
	nothingFound           verdict = "nothing found"
	nothingUsable          verdict = "nothing usable"

	// Step 3.
	salvageNotRequested    verdict = "salvage not requested"
	sourceIsRemote         verdict = "source is remote"
	ownLogIsForeign        verdict = "own log is foreign"
	sourceInOtherDirectory verdict = "source in another directory"
	ownDirectoryIsNewer    verdict = "own directory is newer"
	ownDirectoryIsOccupied verdict = "own directory is occupied"
)

// choice is a verdict, with the source to which it refers, if any. With proceed, that source
// survives.
type choice struct {
	verdict verdict
	source  *Source
	from    string // the argument of choose
}

// choose decides on a recovery. from names a source, or is "" for the newest.
func (s *Survey) choose(from string) choice {
	verdict, source := s.findOtherCluster(from != "")
	switch {
	case verdict != proceed:
	case from != "":
		// The operator's selection overrides conflicts, stopped quorums and unknown sources.
		verdict, source = s.selectNamed(from)
	default:
		verdict, source = s.selectNewest()
	}
	if verdict == proceed {
		verdict = s.judgeTarget(source)
	}
	return choice{verdict, source, from}
}

// chooseForCluster is choose for a logical cluster. rootFrom is the source that the operator has
// named for the root, or "".
func (s *Survey) chooseForCluster(from, rootFrom string) choice {
	own := s.choose(from)
	needsRecovery := own.verdict == proceed || own.verdict == historiesConflict
	if from != "" || !needsRecovery {
		return own
	}
	// The side of a conflict that was chosen for the root also applies to its clusters, although
	// the archive may have newer data from the other side.
	if asRoot := s.choose(rootFrom); asRoot.verdict == proceed {
		return asRoot
	}
	return own
}

// findOtherCluster is step 1. A second cluster would issue the same revisions and fencing tokens.
func (s *Survey) findOtherCluster(selected bool) (verdict, *Source) {
	if s.originalPeer != "" {
		// Clients of the running cluster would reach the rehearsal, and lose their writes.
		return rehearsalOnOriginal, nil
	}
	for _, member := range s.Sources {
		if !member.hasQuorum {
			continue
		}
		if verdict := s.judgeRunningQuorum(member, selected); verdict != proceed {
			return verdict, member
		}
	}
	if s.Witness != nil && s.Witness.Fenced && !s.options.IgnoreFence {
		// The recovered cluster may be running where this machine cannot reach it.
		return witnessIsFenced, nil
	}
	return proceed, nil
}

// selectNamed is step 2 with --from, which takes a name, a member ID or a location.
func (s *Survey) selectNamed(from string) (verdict, *Source) {
	i := slices.IndexFunc(s.Sources, func(c *Source) bool {
		return c.Name == from || c.ID == from || c.Location == from
	})
	if i < 0 {
		return noSuchSource, nil
	}
	source := s.Sources[i]
	if !source.hasData() {
		return sourceIsUnusable, source
	}
	return proceed, source
}

// selectNewest is step 2 without --from.
func (s *Survey) selectNewest() (verdict, *Source) {
	newest := s.Newest()
	if side := s.conflictAbout(newest); side != nil {
		return historiesConflict, side
	}
	if s.options.Rehearsal && newest != nil {
		// A rehearsal runs on a copy, so neither a quorum nor a missed source matters.
		return proceed, s.orSalvage(newest)
	}
	if verdict := s.judgeStoppedQuorum(); verdict != proceed {
		return verdict, nil
	}
	if member := s.withoutLogDisk(); member != nil && !s.options.Salvage {
		// A disk that is not mounted looks the same as a lost one, and has the newest writes.
		return logDiskIsMissing, member
	}
	if len(s.uninspected()) > 0 {
		// Unlike an unreachable member, such a source is known to exist, and may be the newest.
		return newestIsUnknown, nil
	}
	if source := s.orSalvage(newest); source != nil {
		return proceed, source
	}
	if s.Empty {
		// A wrong path and a missing mount look the same as a lost disk.
		return nothingFound, nil
	}
	return nothingUsable, nil
}

// conflictAbout returns a side of a conflict that puts the newest source in doubt, or nil. A
// conflict between two older members does not.
func (s *Survey) conflictAbout(newest *Source) *Source {
	for _, m := range s.Sources {
		if !m.usable() || len(s.conflicting(m)) == 0 {
			continue
		}
		// The archive has no history to compare, so it may belong to either side of any conflict.
		if m == newest || newest.State == Restorable {
			return m
		}
	}
	return nil
}

// withoutLogDisk returns a member whose separate Raft log is missing without a trace, or nil.
func (s *Survey) withoutLogDisk() *Source {
	for _, source := range s.Sources {
		if source.lacksLogDisk && !source.isOldCopy() {
			return source
		}
	}
	return nil
}

// uninspected returns the names of the sources whose State is Unknown.
func (s *Survey) uninspected() (names []string) {
	for _, source := range s.Sources {
		if source.State == Unknown {
			names = append(names, source.Name)
		}
	}
	return names
}

// orSalvage returns the newest of intact, which may be nil, and the corrupt sources.
func (s *Survey) orSalvage(intact *Source) *Source {
	if intact != nil && !s.options.Salvage {
		// A salvage can lose any key, so it replaces an intact source only on request.
		return intact
	}
	best := intact
	for _, source := range s.Sources {
		eligible := source.needsSalvage() && source.State != PassedOver
		if eligible && (best == nil || source.isAheadOf(best)) {
			best = source
		}
	}
	return best
}

// judgeTarget is step 3. The recovery writes to the data directory of Sources[0].
func (s *Survey) judgeTarget(source *Source) verdict {
	own := s.Sources[0]
	switch {
	case source.needsSalvage() && !s.options.Salvage:
		return salvageNotRequested
	case source.remote:
		// A running member's files cannot be read from here.
		return sourceIsRemote
	case own.foreignLog:
		// The recovery would write to the Raft log of another directory.
		return ownLogIsForeign
	case source == own:
		return proceed
	case s.logical:
		// The recovered copy gets a new directory, and the old one is set aside.
		return proceed
	case own.State != Unusable, own.condition != sound && own.condition != corruptLog:
		// The member still has its identity and its Raft log, in every condition but corruptLog,
		// so its data is replaced in place. That is allowed even if a corrupt database is ahead of
		// source: Losses reports the newer writes for the operator to confirm, and restore.Survivor
		// first copies the readable files.
		return proceed
	case source.State != Restorable && !source.isOldCopy():
		// An empty or broken directory cannot take over another member's identity. The archive and
		// an old copy instead become a new cluster, because no member can start on them.
		return sourceInOtherDirectory
	case s.Empty:
		return proceed
	case own.isAheadOf(source):
		// The directory is rejected whether or not it is ahead; only the remedy differs, because a
		// salvage could keep its newer writes.
		return ownDirectoryIsNewer
	}
	// A restore never overwrites files that it cannot read.
	return ownDirectoryIsOccupied
}
