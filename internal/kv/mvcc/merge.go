package mvcc

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// A merge replaces consecutive runs with one, so that reads search fewer and compacted revisions
// disappear. It takes many batches, none of which is synced:
//
//	batches 1 to n   the output's pages under a new ID, and last its directory    stepMerge
//	batch n+1        a header that lists the output instead of the inputs,        switchRuns
//	                 and the deletion of the inputs
//
// A crash at any point loses nothing. Pebble has no write-ahead log here, and flushes its memtables
// whole and in order. What survives is therefore a prefix of the committed batches; the package
// comment names the conditions and the tests. There are two cases:
//
//   - Without batch n+1, the header still lists the inputs, which no earlier batch has touched.
//     Nothing refers to the output. Open deletes it (Disk.DeleteOthers), and the merge is due
//     again.
//   - With batch n+1, batches 1 to n have survived too, so the output is complete. The header and
//     the deletion are one atomic write, so no header lists a deleted run.
//
// TestCrashDuringMerge crashes after each of those batches, and checks both cases.
//
// The output has every change of the inputs, except those that a compaction has dropped. That
// compaction was committed before batch 1, so it survives whenever the output does.
//
// A merge touches no record, and the index is derived from the records. If Open finds the disk
// index corrupt all the same, it builds a new one.

const (
	// A run is merged with all newer ones once those are mergeRatio times as large. Six runs of
	// about the same size are thus merged, and a change is rewritten three or four times in an
	// index of a hundred million keys. A higher ratio saves writes, but a range reads more runs.
	mergeRatio = 4.5
	// A run counts as at least 1/smallRunShare of a layer, so that frequent compactions, each of
	// which adds a run, do not add levels of tiny runs.
	smallRunShare = 16
	// All runs are merged once the compacted revisions that they list exceed 1/garbageShare of the
	// logical size. That bounds their disk space.
	garbageShare = 2
	// mergeBytesPerChange is the merging that each change allows without a pause: about what its
	// rewrites at all levels take. Each run that awaits a merge slows down every write of a new
	// key, so merges that paused during a bulk load would cost more than they save.
	mergeBytesPerChange = 1 << 10
)

// mergeJob merges the runs in [first, end). Those positions stay valid: new runs are appended, and
// a merge that interrupts this one has only runs from end onward.
type mergeJob struct {
	first, end int
	inputs     []*keyrun.Run
	// If the job merges all runs, compacted and freed are the compaction revision and the offset in
	// the disk queue that it has caught up with.
	compacted, freed int64
	run              runWriter
}

// abandonedMerge keeps a merge whose estimate was too low from filling the disk at each retry.
type abandonedMerge struct {
	oldestRun uint64 // its ID
	compacted int64  // a later compaction can make the output smaller
	sizeBytes int64  // on disk, when the merge was abandoned
}

// nextMergeLocked returns the oldest run that should be merged with all newer ones. It passes over
// runs that are being merged or were denied.
func (s *State) nextMergeLocked(goal spillGoal) (first int, due bool) {
	d := &s.view.Disk
	firstFree := max(s.mergingRuns, s.denied.firstMergeable)
	// A compacted revision can be in any run, so only a merge of all is sure to drop it.
	garbageBytes := d.Freed - d.Merged
	maxGarbageBytes := s.view.Meta.Bytes / garbageShare
	if goal == eraseCompacted {
		maxGarbageBytes = 0
	}
	if firstFree == 0 && garbageBytes > maxGarbageBytes {
		return 0, true
	}
	// The minimum is never 0, or an empty run would be due without any newer one.
	minRunBytes := s.limits().LayerBytes/smallRunShare + 1
	var newerBytes int64
	for i := len(d.Runs) - 1; i >= firstFree; i-- {
		runBytes := max(d.Runs[i].SizeBytes, minRunBytes)
		if float64(newerBytes) >= mergeRatio*float64(runBytes) {
			first = i
			due = true
		}
		newerBytes += runBytes
	}
	return first, due
}

// mergeRuns advances the newest merge. A large merge takes minutes, so the runs that are added
// meanwhile are merged first.
func (s *State) mergeRuns() error {
	last := len(s.work.merges) - 1
	if last < 0 {
		return nil // the merge was denied, or is no longer due
	}
	job := s.work.merges[last]
	run, err := s.stepMerge(job)
	for run == nil && err == nil && s.mayMergeAhead() {
		run, err = s.stepMerge(job)
	}
	if disk.IsInsufficient(err) {
		s.denyMerge(job.first, err)
		return s.abandonMerge(job)
	}
	if err != nil {
		return err
	}
	if run == nil {
		return nil // further steps follow
	}
	return s.finishMerge(job, run)
}

// finishMerge replaces the inputs of the newest merge with its complete output.
//
// The output lacks no change that a read needs. keyrun.Merge yields every change of every input,
// and fails on a page that it cannot read or decode. keyrun.Writer omits only what the compaction
// has dropped. TestMergedRunAgainstHistory and TestSpillChangesNoResult check both.
//
// The number of changes cannot confirm that here, because the compaction reduces it. The weight,
// which is the net number of keys that a run adds, stays the same. Comparing it is a cheap
// additional check, which detects a lost creation or deletion, but not a lost overwrite.
func (s *State) finishMerge(job *mergeJob, run *keyrun.Run) error {
	var weight int64
	for _, input := range job.inputs {
		weight += input.Weight
	}
	if run.Weight != weight {
		// The pages of an input differ from its directory. Deleting the inputs would hide that.
		return fmt.Errorf("%w: the inputs of a merge add %d keys, but its output adds %d",
			ErrCorruptIndex, weight, run.Weight)
	}
	runs := *s.runs.Load() // only the holder of s.spilling changes them
	if job.end > len(runs) || !slices.Equal(runs[job.first:job.end], job.inputs) {
		// Replacing other runs would lose their changes.
		return assert.Failed("the inputs of a merge are still at %d-%d of %d runs",
			job.first, job.end, len(runs))
	}
	return s.switchRuns(func(d *index.Disk) {
		d.Runs = slices.Concat(d.Runs[:job.first], []*keyrun.Run{run}, d.Runs[job.end:])
		// Both fields of the job are 0 unless it has merged all runs, and then change nothing.
		d.Merged = max(d.Merged, job.freed)
		s.purgedAt = max(s.purgedAt, job.compacted)
		s.popMergeLocked()
	})
}

// popMergeLocked removes the newest merge from the stack.
func (s *State) popMergeLocked() {
	last := len(s.work.merges) - 1
	s.work.merges = slices.Delete(s.work.merges, last, last+1)
	s.mergingRuns = 0
	if last > 0 {
		s.mergingRuns = s.work.merges[last-1].end
	}
}

// abandonMerge ends the newest merge, and deletes its output.
func (s *State) abandonMerge(job *mergeJob) error {
	output := keyrun.Bounds(job.run.ID())
	sizeBytes, sizeErr := s.db.DiskBytes(output)
	s.mu.Lock()
	s.work.abandoned = abandonedMerge{
		oldestRun: job.inputs[0].ID, compacted: s.view.Meta.Compacted, sizeBytes: sizeBytes,
	}
	s.popMergeLocked()
	s.mu.Unlock()
	// The output is deleted even if its size is unknown, because the disk is short of space.
	deleteErr := index.DeleteUnused(s.db, output)
	return errors.Join(index.WrapError(sizeErr), deleteErr)
}

// stepMerge takes one step of a merge, and subtracts that step from the merge debt.
func (s *State) stepMerge(job *mergeJob) (*keyrun.Run, error) {
	limits := s.limits()
	// The debt also grows while no merge is due. Without a cap, merging might never pause again.
	debtBytes := min(s.mergeDebtBytes.Load(), limits.LayerBytes)
	// A step beyond the debt earns no credit. This may overwrite the addition of a concurrent
	// Commit, which only makes merging pause earlier.
	s.mergeDebtBytes.Store(max(debtBytes-int64(limits.StepBytes), 0))
	return s.writeStep(job.run.space, job.run.Step)
}

// mergesLag reports whether merging should not pause. It is safe for concurrent use.
func (s *State) mergesLag() bool {
	hasManyRuns := len(*s.runs.Load()) > manyRuns
	owesStep := s.mergeDebtBytes.Load() >= int64(s.limits().StepBytes)
	return hasManyRuns || owesStep
}

// mayMergeAhead reports whether a merge should take another step without a new decision. A full
// layer is more urgent.
func (s *State) mayMergeAhead() bool {
	layerIsFull := s.layerBytes.Load() > s.limits().LayerBytes
	return s.mergesLag() && !layerIsFull && s.isLockedByWriter()
}

// startMergeIfDue starts the next merge, or records that it lacks disk space.
func (s *State) startMergeIfDue(goal spillGoal) error {
	s.mu.RLock()
	first, due := s.nextMergeLocked(goal)
	runs := s.view.Disk.Runs // only the holder of s.spilling changes them
	s.mu.RUnlock()
	if !due {
		return nil
	}
	err := s.checkMergeSpace(runs[first:])
	if disk.IsInsufficient(err) {
		s.denyMerge(first, err)
		return nil
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	job := &mergeJob{
		first: first, end: len(runs), inputs: runs[first:],
		run: s.newRunWriterLocked(keyrun.Merge(s.db.Reader, runs[first:])),
	}
	if first == 0 {
		job.compacted = s.view.Meta.Compacted
		job.freed = s.view.Disk.Freed
	}
	s.work.merges = append(s.work.merges, job)
	s.mergingRuns = job.end
	return nil
}

// checkMergeSpace checks that the output of a merge fits on the disk beside its inputs.
func (s *State) checkMergeSpace(runs []*keyrun.Run) error {
	var rawBytes int64
	for _, r := range runs {
		rawBytes += r.SizeBytes
	}
	if s.db.FitsEasily(rawBytes) {
		return nil // the usual case needs no estimate of the compressed size
	}
	sizeBytes, err := s.mergedBytes(runs)
	if err != nil {
		return err
	}
	abandoned := s.work.abandoned
	isRetry := abandoned.oldestRun == runs[0].ID && abandoned.compacted == s.CompactRevision()
	if isRetry {
		// The last attempt had written this much without finishing. Requiring a quarter more keeps
		// each small gain in free space from starting another attempt that fails.
		sizeBytes = max(sizeBytes, abandoned.sizeBytes+abandoned.sizeBytes/4)
	}
	return s.checkSpace(sizeBytes, 0)
}
