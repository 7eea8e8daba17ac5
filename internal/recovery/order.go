package recovery

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides which of two sources has the newer data, and what a copy is worth beside the
// other sources.

// compare orders two sources from older to newer data.
func compare(a, b *Source) int {
	switch {
	case !shareLog(a, b):
		return cmp.Compare(a.Revision, b.Revision)
	case a.overrules(b):
		return 1
	case b.overrules(a):
		return -1
	}
	// Raft's rule for the more up-to-date log (section 5.4.1 of the paper).
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index))
}

// shareLog is false if one source descends from a restore or a recovery, which raises the revision
// by RevisionBump and starts a new log. The terms and indexes are then unrelated.
func shareLog(a, b *Source) bool {
	gap := a.Revision - b.Revision
	return max(gap, -gap) <= restoreplan.RevisionBump/2
}

// overrules reports whether s has committed entries that other lacks. Raft's rule protects those
// only among a majority: an uncommitted entry of a later term can take their place in one log.
func (s *Source) overrules(other *Source) bool {
	switch {
	case !shareLog(s, other):
		return false
	case s.State == Restorable:
		// The archive has only committed entries, so a shorter log lacks some, whatever its term.
		return s.Index > other.Index || other.hasOtherUncommitted(s.Term, s.Index)
	case s.history == nil || other.history == nil:
		return false
	}
	// If each lacks committed entries of the other, they conflict, or their past is unknown.
	shared := s.history.Shared(*other.history)
	return shared > 0 && shared < s.history.Committed && shared >= other.history.Committed
}

// hasOtherUncommitted reports whether s has an uncommitted entry of another term at an index. A
// term of 0 is unknown.
func (s *Source) hasOtherUncommitted(term, index uint64) bool {
	at := group.Index(index)
	if s.history == nil || term == 0 || at <= s.history.Committed {
		return false
	}
	return slices.ContainsFunc(s.history.Epochs, func(e history.Epoch) bool {
		return e.First <= at && at <= e.Last && uint64(e.Term) != term
	})
}

// isAheadOf reports whether s has readable or salvageable writes that other lacks.
func (s *Source) isAheadOf(other *Source) bool {
	switch {
	case !s.hasData():
		return false
	case other.Term == 0 && s.Index == other.Index:
		// An archive that ends with a base snapshot has no term, so only its index counts.
		return false
	}
	return compare(s, other) > 0
}

// Newest returns the usable source with the newest data, or nil if there is none. Of several equal
// sources, it returns the first.
func (s *Survey) Newest() *Source { return newestOf(s.Sources) }

func newestOf(sources []*Source) (newest *Source) {
	for _, source := range sources {
		// compare is not transitive: an overruled source can have a later term than a third one.
		overruled := slices.ContainsFunc(sources, func(other *Source) bool {
			return other.usable() && other.overrules(source)
		})
		if source.usable() && !overruled && (newest == nil || compare(source, newest) > 0) {
			newest = source
		}
	}
	return newest
}

// conflicting returns the names of the usable sources whose history conflicts with that of source.
// Such a source is neither older nor newer, because each side has writes that the other lacks.
func (s *Survey) conflicting(source *Source) (names []string) {
	if source.history == nil {
		return nil
	}
	for _, other := range s.Sources {
		if other.usable() && other.history != nil && source.history.Conflicts(*other.history) {
			names = append(names, other.Name)
		}
	}
	return names
}

// oldCopy describes a source that was set aside or replaced on this machine.
type oldCopy struct {
	// replaced is set if other data has been chosen over it.
	replaced bool
	// superseded is set if a later member has served clients in its place.
	superseded bool
	// unrelated is set if it has another cluster ID than the other sources, or is a rehearsal.
	unrelated bool
}

func (s *Source) isOldCopy() bool { return s.old != nil }

// standing is whether a recovery may select an old copy without --from.
type standing string

const (
	eligibleCopy   standing = "eligible"
	replacedCopy   standing = "replaced"
	supersededCopy standing = "superseded"
	unrelatedCopy  standing = "unrelated"
	excludedCopy   standing = "excluded"
	outdatedCopy   standing = "outdated"
	divergentCopy  standing = "divergent"
)

// judgeOldCopy compares an old copy that has data with the sources so far, which include the copies
// that were set aside after it. An operator may have set it aside to be rid of its writes, so it is
// eligible only if it provably continues all of those sources.
func (s *Survey) judgeOldCopy(kept *Source) standing {
	diverges := func(other *Source) bool {
		if !other.hasData() || other.State == Restorable || other.State == PassedOver {
			return false // the archive has no history to compare
		}
		if kept.history == nil || other.history == nil {
			return true // a restore that has not started yet has no history, and must not be undone
		}
		// The absence of a conflict proves nothing: a recovery continues at a much higher term and
		// index, and so contradicts no later entry of the members that it has left behind.
		lacksEntries := kept.history.Shared(*other.history) < other.history.Committed
		return lacksEntries || kept.history.Conflicts(*other.history)
	}
	outdates := func(other *Source) bool {
		return other.State != PassedOver && other.isAheadOf(kept)
	}
	switch {
	case kept.old.unrelated:
		return unrelatedCopy
	case kept.old.replaced:
		// The side that lost a conflict can have the longer log.
		return replacedCopy
	case kept.condition != sound && !kept.needsSalvage():
		// As for a member's own directory. An old alarm must not hold up a recovery, though.
		return excludedCopy
	case slices.ContainsFunc(s.Sources, outdates):
		// That includes a corrupt source, whose salvage may lose less than a copy of unknown age.
		return outdatedCopy
	case slices.ContainsFunc(s.Sources, diverges):
		return divergentCopy
	case kept.old.superseded:
		// That member's data is gone, but a backup that this survey does not know may have it.
		return supersededCopy
	}
	return eligibleCopy
}

// LeavesWritesBehind reports whether the previous data of the member to recover can have writes
// that a recovery from source lacks.
func (s *Survey) LeavesWritesBehind(source *Source) bool {
	own := s.Sources[0]
	if own == source {
		return source.needsSalvage()
	}
	return own.isAheadOf(source) || slices.Contains(s.conflicting(source), own.Name)
}

// copyWorth is what is lost if the member to recover gives up its copy.
type copyWorth string

const (
	redundantCopy   copyWorth = "redundant"   // another source has its acknowledged writes
	conflictingCopy copyWorth = "conflicting" // it has writes of its own
	maybeNewestCopy copyWorth = "maybe newest"
)

func (s *Survey) judgeOwnCopy() copyWorth {
	own, others := s.Sources[0], s.Sources[1:]
	covers := func(other *Source) bool { return other.usable() && compare(other, own) >= 0 }
	switch {
	case len(s.conflicting(own)) > 0:
		return conflictingCopy
	case slices.ContainsFunc(others, func(other *Source) bool { return other.hasQuorum }):
		// A quorum has every acknowledged write, even if its member's log is shorter.
		return redundantCopy
	case own.Index == 0:
		// The copy's position is unreadable, so it cannot be compared.
		return maybeNewestCopy
	case slices.ContainsFunc(others, covers):
		return redundantCopy
	}
	return maybeNewestCopy
}
