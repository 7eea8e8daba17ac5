package mvcc

import (
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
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
)

// spillWork is the unfinished work on the disk index. State.spilling guards it.
type spillWork struct {
	frozen *layerJob
	// merges is a stack. Each merge has newer runs than the one before it, and interrupts that one.
	merges    []*mergeJob
	lastRunID uint64
	// err is the first error. A job cannot resume after it.
	err error
}

// spillStep is a kind of step that Spill takes.
type spillStep int

const (
	noStep spillStep = iota
	pruneFirst
	freezeLayer
	writeFrozen
	mergeRuns
)

// nextStepLocked returns the most urgent step. purge is as in nextMergeLocked.
func (s *State) nextStepLocked(purge bool) spillStep {
	full := s.fillLocked() > 1
	switch {
	case s.aborted: // memory is ahead of the database
		return noStep
	case s.frozen != nil:
		return writeFrozen
	case full && !s.isLayered() && (s.removing || s.prunableInMemoryLocked()):
		// Pruning may make the index fit again. Also, the revisions that it is removing are in no
		// queue, so with a disk index a restart would not find them.
		return pruneFirst
	case full:
		return freezeLayer
	case s.isLayered() && s.prunableInMemoryLocked(): // no record after the horizon is pruned
		return freezeLayer
	case s.mergingRuns > 0:
		return mergeRuns
	}
	if _, due := s.nextMergeLocked(purge); due {
		return mergeRuns
	}
	return noStep
}

// SpillDue reports whether Spill has work, and whether that work should not pause. It is safe for
// concurrent use.
func (s *State) SpillDue() (due, urgent bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	step := s.nextStepLocked(false)
	return step != noStep, step != noStep && (step != mergeRuns || s.mergesLag())
}

// Spill takes one step of the work on the disk index, or several while a Writer is active, and
// reports whether there was any. It is safe for concurrent use, and blocks a Writer only briefly.
func (s *State) Spill() (worked bool, err error) { return s.spill(false) }

// Purge is like Spill, but also rewrites the runs if they list revisions that a compaction at the
// given revision has dropped. It does nothing once they do not. Pruning must have finished.
func (s *State) Purge(compacted int64) (worked bool, err error) {
	s.mu.RLock()
	purged := s.purgedAt >= compacted || s.disk.merged == s.disk.freed
	s.mu.RUnlock()
	if purged {
		return false, nil
	}
	return s.spill(true)
}

func (s *State) spill(purge bool) (worked bool, err error) {
	s.spilling.Lock()
	defer s.spilling.Unlock()
	if s.work.err != nil {
		return false, s.work.err
	}
	s.mu.RLock()
	step := s.nextStepLocked(purge)
	s.mu.RUnlock()
	switch step {
	case pruneFirst:
		_, err = s.pruneStep(spillPruneStep)
	case freezeLayer:
		s.freezeIfDue()
	case writeFrozen:
		err = s.writeFrozen()
		for err == nil && s.work.frozen != nil && s.isLockedByWriter() {
			err = s.writeFrozen()
		}
	case mergeRuns:
		s.startMergeIfDue(purge)
		err = s.mergeRuns()
	}
	if err != nil {
		s.work.err = fmt.Errorf("failed to write the disk index: %w", err)
	}
	return step != noStep, s.work.err
}

// isLockedByWriter reports whether choosing the next step would have to wait. A job then continues
// instead. Under a bulk load, it would otherwise take only one step for each batch of writes.
func (s *State) isLockedByWriter() bool {
	if !s.mu.TryRLock() {
		return true
	}
	s.mu.RUnlock()
	return false
}

// KeepUp makes the caller share the work of Spill if that falls behind the writes. The share is
// proportional to what has been written, so writes slow down evenly. The goroutine that writes must
// call it between two Writers; that bounds the memory of the index.
func (s *State) KeepUp() error {
	for {
		s.mu.RLock()
		fill, runs, frozen := s.fillLocked(), len(s.disk.runs), s.frozen != nil
		s.mu.RUnlock()
		// Freezing takes no time, but a full layer leaves no space for the next one.
		mustSpill := frozen && fill > 1 || fill > 1.25
		isBehind := frozen && fill > 0.5 || runs > tooManyRuns
		stepBytes := int64(s.limits().stepBytes)
		switch {
		case !mustSpill && !isBehind:
			s.owedBytes = 0
			return nil
		case !mustSpill && s.owedBytes < stepBytes:
			return nil
		}
		s.owedBytes = max(s.owedBytes-stepBytes, 0)
		if worked, err := s.Spill(); !worked || err != nil {
			return err
		}
	}
}

// freezeIfDue repeats the decision to freeze while it excludes both kinds of Writer, and Prune.
func (s *State) freezeIfDue() {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nextStepLocked(false) == freezeLayer {
		s.freezeLocked(s.meta.revision)
	}
}

// freezeLocked replaces the active layer, whose last revision is horizon, with an empty one.
func (s *State) freezeLocked(horizon int64) {
	s.frozen = &frozenLayer{
		layer: s.layer, horizon: horizon, garbage: s.superseded.len() + s.tombstones.len(),
	}
	s.layer = newLayer()
	s.publishIndexLocked()
	source := newLayerSource(&s.frozen.layer, s.db.Reader, s.limits().windowBytes)
	s.work.frozen = &layerJob{
		items: garbageMerger{superseded: s.superseded.copy(), tombstones: s.tombstones.copy()},
		total: s.disk.total, run: s.newRunWriterLocked(source),
	}
}

func (s *State) newRunWriterLocked(source keyrun.Source) *keyrun.Writer {
	s.work.lastRunID++
	return keyrun.NewWriter(s.work.lastRunID, source, s.meta.compacted, s.limits().pageBytes)
}

// layerJob writes the garbage items of the frozen layer, and then its run.
type layerJob struct {
	items garbageMerger
	total int64 // the offset in the disk queue after the items written so far
	run   *keyrun.Writer
}

// step adds about maxBytes to the batch. It returns the run once that is complete.
func (j *layerJob) step(b pebbledb.Batch, maxBytes int) (*keyrun.Run, error) {
	var key, value []byte
	for b.Len() < maxBytes || b.Count() == 0 {
		item, ok := j.items.next()
		if !ok {
			return j.run.Step(b, maxBytes)
		}
		j.total += item.sizeBytes()
		key, value = appendQueueKey(key[:0], j.total), appendQueueValue(value[:0], item)
		if err := b.Set(key, value); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// writeStep commits what one step of a job writes.
func (s *State) writeStep(
	step func(b pebbledb.Batch, maxBytes int) (*keyrun.Run, error),
) (*keyrun.Run, error) {
	stepBytes := s.limits().stepBytes
	b := s.db.NewBatchWithSize(2*stepBytes, 2*stepBytes)
	defer b.Close()
	run, err := step(b, stepBytes)
	if err != nil {
		return nil, indexError(err)
	}
	return run, b.Commit()
}

func (s *State) writeFrozen() error {
	job := s.work.frozen
	run, err := s.writeStep(job.step)
	if run == nil || err != nil {
		return err
	}
	s.work.frozen = nil
	return s.switchRuns(func(d *diskIndex) {
		d.horizon = s.frozen.horizon
		d.runs = append(slices.Clip(d.runs), run)
		d.currentBytes += s.frozen.currentBytes
		// The disk queue takes over the items. A compaction may have freed some since the freeze.
		uncompacted := d.total - d.freed +
			s.superseded.discard(d.horizon) + s.tombstones.discard(d.horizon+1)
		d.total, d.freed = job.total, job.total-uncompacted
		s.frozen = nil
	})
}

// switchRuns applies a change to s.disk while s.mu is held. It then writes the header, and deletes
// the runs that are no longer listed. A pinned State can still read them from its snapshot.
func (s *State) switchRuns(change func(*diskIndex)) error {
	s.pruning.Lock() // Prune must not use the queue before the header has it
	defer s.pruning.Unlock()
	s.mu.Lock()
	before := s.disk.runs
	change(&s.disk)
	s.publishIndexLocked()
	d := s.disk
	s.mu.Unlock()
	keepSections(d.runs, s.limits().sectionBytes)

	b := s.db.NewBatch()
	defer b.Close()
	err := d.write(b)
	for _, r := range before {
		if !slices.Contains(d.runs, r) {
			err = errors.Join(err, keyrun.Delete(b, r.ID))
		}
	}
	if err != nil {
		return err
	}
	return b.Commit()
}
