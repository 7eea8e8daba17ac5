package mvcc

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// Spill moves the index to disk as an LSM tree does. It freezes a full layer, writes it as a run,
// and merges runs of similar size. Readers switch to a new run once it is complete, so they never
// depend on the progress of that work.

const (
	// Beyond manyRuns, merging no longer pauses. Beyond tooManyRuns, it also slows down the writes.
	manyRuns    = 20
	tooManyRuns = 32
	// keepUpFactor is the work that KeepUp does, as a multiple of Writer.WrittenBytes. It is more
	// than writing and merging those changes takes.
	keepUpFactor = 2
	// spillPruneStep is the size of the pruning steps that Spill takes.
	spillPruneStep = 1024
	// While a layer is being written, KeepUp shares the work once the active layer has reached
	// behindFill of its limit. Beyond maxFill, it spills however little has been written.
	behindFill = 0.5
	maxFill    = 1.25
)

// spillWork is the unfinished work on the disk index. State.spilling guards it.
type spillWork struct {
	// frozen writes View.Frozen, and is nil if there is none.
	frozen *layerJob
	// merges is a stack. Each merge has newer runs than the one before it, and interrupts that one.
	merges []*mergeJob
	// lastRunID is not lower than the ID of any run in the database, whether complete or not.
	lastRunID uint64
	// abandoned is the last merge that has run out of disk space after it had started.
	abandoned abandonedMerge
	// err is the first error other than a denial. A job cannot resume after it.
	err error
}

// spillStep is a kind of step that Spill takes.
type spillStep int

const (
	noStep       spillStep = iota
	pruneFirst             // prune the index in memory, which may then not have to move
	freezeLayer            // replace the active layer with an empty one
	advanceLayer           // write a part of the frozen layer
	advanceMerge           // start or advance a merge
)

// spillGoal is the reason for a call of spill.
type spillGoal int

const (
	// keepSmall merges only where that pays off in speed or disk space.
	keepSmall spillGoal = iota
	// eraseCompacted merges all runs if they list any compacted revision, whose value may be
	// secret.
	eraseCompacted
)

// nextStepLocked returns the most urgent step.
func (s *State) nextStepLocked(goal spillGoal) spillStep {
	full := s.fillLocked() > 1
	mayWrite := s.denied.layer == nil
	layered := s.view.IsLayered()
	switch {
	case s.aborted:
		// Memory is ahead of the database, and a run would list records that do not exist.
		return noStep
	case s.view.Frozen != nil && mayWrite:
		// There is only one frozen layer, so the active one grows until this one is on disk.
		return advanceLayer
	case full && !layered && s.isPruningDueLocked():
		// Pruning may make the index fit again. Also, the revisions that it is removing are in no
		// queue, so with a disk index a restart would not find them.
		return pruneFirst
	case full && mayWrite:
		return freezeLayer
	case layered && s.prunableInMemoryLocked() && mayWrite:
		// No record after the horizon is pruned, so the horizon must pass the compaction revision.
		return freezeLayer
	case s.mergingRuns > 0:
		return advanceMerge
	}
	if _, due := s.nextMergeLocked(goal); due {
		return advanceMerge
	}
	return noStep
}

// isPruningDueLocked reports whether revisions are being removed from memory, or can be.
func (s *State) isPruningDueLocked() bool { return s.removing || s.prunableInMemoryLocked() }

// Urgency is how soon Spill should be called.
type Urgency int

const (
	// NotDue means that Spill has no work.
	NotDue Urgency = iota
	// Due means that the caller may pause between steps, to leave CPU time for requests.
	Due
	// Urgent means that a pause would slow down the writes.
	Urgent
)

// SpillDue returns the urgency of the next step of Spill. It is safe for concurrent use.
func (s *State) SpillDue() Urgency {
	s.mu.RLock()
	defer s.mu.RUnlock()
	step := s.nextStepLocked(keepSmall)
	switch {
	case step == noStep:
		return NotDue
	case step == advanceMerge && !s.mergesLag():
		return Due
	}
	return Urgent
}

// Spill takes one step of the work on the disk index, or several while a Writer is active, and
// reports whether there was any. It is safe for concurrent use, and blocks a Writer only briefly.
func (s *State) Spill() (worked bool, err error) { return s.spill(keepSmall) }

// Purge is like Spill, but also rewrites the runs if they list revisions that a compaction at the
// given revision has dropped. It does nothing once they do not. Pruning must have finished. It
// returns disk.ErrInsufficient if the new run does not fit.
func (s *State) Purge(compacted int64) (more bool, err error) {
	s.mu.RLock()
	wasPurged := s.purgedAt >= compacted
	// Nothing has been freed since the last merge of all runs, which dropped the rest.
	nothingFreed := s.view.Disk.Merged >= s.view.Disk.Freed
	denial := s.denied.merge
	aborted := s.aborted
	s.mu.RUnlock()
	switch {
	case wasPurged || nothingFreed:
		return false, nil
	case aborted:
		return false, errors.New("cannot rewrite the disk index after a failed write")
	case denial != nil:
		return false, denial
	}
	// Work remains even if there was no step, because another goroutine may just have been denied.
	_, err = s.spill(eraseCompacted)
	return true, err
}

// spill takes the most urgent step toward the goal.
func (s *State) spill(goal spillGoal) (worked bool, err error) {
	s.spilling.Lock()
	defer s.spilling.Unlock()
	if s.work.err != nil {
		return false, s.work.err
	}
	s.mu.RLock()
	step := s.nextStepLocked(goal)
	s.mu.RUnlock()
	switch step {
	case pruneFirst:
		_, err = s.pruneStep(spillPruneStep)
	case freezeLayer:
		err = s.checkLayerSpace(0)
		if err == nil {
			err = s.freezeIfDue()
		}
	case advanceLayer:
		err = s.writeFrozen()
		for err == nil && s.work.frozen != nil && s.isLockedByWriter() {
			err = s.writeFrozen()
		}
	case advanceMerge:
		err = s.startMergeIfDue(goal)
		if err == nil {
			err = s.mergeRuns()
		}
	}
	switch {
	case disk.IsInsufficient(err):
		// A merge records its own denial, so this is a layer's. A frozen layer cannot be thawed, so
		// its job only pauses.
		s.denyLayer(err)
	case err != nil:
		s.work.err = fmt.Errorf("failed to write the disk index: %w", err)
	}
	return step != noStep, s.work.err
}

// isLockedByWriter reports whether choosing the next step would have to wait for s.mu, which a
// Writer or, briefly, Prune holds. A job then continues instead. Under a bulk load, it would
// otherwise take only one step for each batch of writes.
func (s *State) isLockedByWriter() bool {
	acquired := s.mu.TryRLock()
	if acquired {
		s.mu.RUnlock()
	}
	return !acquired
}

// KeepUp makes the caller share the work of Spill if that falls behind the writes. The share is
// proportional to what has been written, so writes slow down evenly. The goroutine that writes must
// call it between two Writers; that bounds the memory of the index while the disk has space.
func (s *State) KeepUp() error {
	for {
		s.mu.RLock()
		fill := s.fillLocked()
		runs := len(s.view.Disk.Runs)
		frozen := s.view.Frozen != nil
		denied := s.denied.layer != nil
		s.mu.RUnlock()
		// A full layer cannot be frozen while another one is, so its memory would keep growing.
		// Otherwise, the background work has until maxFill to freeze it.
		mustSpill := (frozen && fill > 1) || fill > maxFill
		isBehind := (frozen && fill > behindFill) || runs > tooManyRuns
		needsHelp := mustSpill || isBehind
		stepBytes := int64(s.limits().StepBytes)
		switch {
		case denied || !needsHelp:
			s.owedBytes = 0 // a debt that built up meanwhile would later stall one write
			return nil
		case !mustSpill && s.owedBytes < stepBytes:
			return nil
		}
		s.owedBytes = max(s.owedBytes-stepBytes, 0) // a forced step earns no credit
		worked, err := s.Spill()
		if err != nil {
			return err
		}
		if !worked {
			return nil
		}
	}
}
