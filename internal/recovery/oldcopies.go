package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// This file adds the copies that a machine keeps inside its data directory to a survey. They come
// last, so that they never define the cluster, its members or its witness, and never win a tie.

// passedOverBecause words the results of judgeOldCopy other than eligibleCopy.
var passedOverBecause = map[standing]string{
	replacedCopy:   "a recovery or the resolution of a conflict has replaced this copy",
	supersededCopy: "a later member has served clients here, and this copy lacks its writes",
	unrelatedCopy:  "this copy belongs to another cluster or to a rehearsal",
	excludedCopy:   "this copy's member was removed, or a CORRUPT alarm names it",
	outdatedCopy:   "another source is newer than this copy",
	divergentCopy:  "this copy is not known to have the same history as the other sources",
}

// needsOldCopies reports whether a recovery is possible. Reading the copies takes time.
func (s *Survey) needsOldCopies() bool {
	hasQuorum := slices.ContainsFunc(s.Sources, func(m *Source) bool { return m.hasQuorum })
	overridden := s.logical && s.options.From != ""
	return !s.options.skipOldCopies && (!hasQuorum || overridden)
}

// addOldCopies adds the old copies of the root.
func (s *Survey) addOldCopies() {
	copies, err := datadir.ListOldCopies(vfs.Default, s.options.DataDir)
	s.addUnlisted(err)
	for _, c := range copies {
		if datadir.HasMember(vfs.Default, c.Path) { // otherwise it has only logical clusters
			s.addOldCopy(c, 0)
		}
	}
}

// addUnlisted adds a source for the copies that could not be listed, if err is not nil.
func (s *Survey) addUnlisted(err error) {
	if err == nil {
		return
	}
	source := &Source{
		Report: Report{Name: "old-copies", Location: s.options.DataDir},
		facts:  facts{old: new(oldCopy)},
	}
	source.fail(stateAfter(err), err)
	s.Sources = append(s.Sources, source)
}

// stateAfter returns the state of an old copy that could not be read. Only an error that may pass
// holds up the recovery, because a broken copy stays on the machine until an operator deletes it.
func stateAfter(err error) State {
	if diskerr.IsTemporary(err) {
		return Unknown
	}
	return Unusable
}

// addOldCopy adds one copy. A recovery has replaced those from before firstRevision.
func (s *Survey) addOldCopy(c datadir.OldCopy, firstRevision int64) {
	source, alone := new(Source), &Survey{options: s.options}
	err := alone.readDirectory(source, c.Path)
	s.locks = append(s.locks, alone.locks...)
	source.Name, source.witness = c.Name, nil
	source.old = &oldCopy{
		replaced:   c.Replaced || source.Revision < firstRevision,
		superseded: c.Superseded,
		unrelated: alone.ClusterID != cmp.Or(s.ClusterID, alone.ClusterID) ||
			(alone.Rehearsal && !s.Rehearsal),
	}
	if err != nil {
		source.fail(stateAfter(err), err)
	} else if source.foreignLog {
		source.State = Unusable
	} else if source.hasData() {
		s.rankOldCopy(source, alone.ClusterID)
	}
	s.Sources = append(s.Sources, source)
}

// rankOldCopy applies judgeOldCopy to a copy that has data of a cluster.
func (s *Survey) rankOldCopy(source *Source, cluster string) {
	standing := s.judgeOldCopy(source)
	if standing == eligibleCopy {
		s.ClusterID = cluster
		return
	}
	problem := fmt.Errorf("%s; to use it, pass --from %s", passedOverBecause[standing],
		textutil.ShellWord(source.Name))
	if source.needsSalvage() {
		problem = fmt.Errorf("%w and --salvage (%s)", problem, source.Problem)
	}
	source.history = nil // its conflicts do not concern the other sources
	source.fail(PassedOver, problem)
}
