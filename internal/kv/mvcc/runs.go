package mvcc

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// runWriter is a run that is being written.
type runWriter struct {
	*keyrun.Writer
	space *disk.Job // stops the run before it fills the disk
}

// newRunWriterLocked starts a run under a new ID. The run omits the revisions that the current
// compaction has dropped. No crash can undo that compaction and keep the run, because the
// compaction's batch was committed first.
func (s *State) newRunWriterLocked(source keyrun.Source) runWriter {
	s.work.lastRunID++
	id := s.work.lastRunID
	return runWriter{
		Writer: keyrun.NewWriter(id, source, s.view.Meta.Compacted, s.limits().PageBytes),
		space:  s.newRunJob(id),
	}
}

// writeStep commits what one step of a job writes. After a denial, the job can still continue.
func (s *State) writeStep(
	space *disk.Job, step func(b pebbledb.Batch, maxBytes int) (*keyrun.Run, error),
) (*keyrun.Run, error) {
	stepBytes := s.limits().StepBytes
	if err := space.Grow(stepBytes); err != nil {
		return nil, err
	}
	// A step ends only after it has exceeded stepBytes, so the batch gets twice that capacity.
	b := s.db.NewBatchWithSize(2*stepBytes, 2*stepBytes)
	defer b.Close()
	run, err := step(b, stepBytes)
	if err != nil {
		return nil, index.WrapError(err)
	}
	return run, b.Commit()
}

// switchRuns applies a change to the disk index while s.mu is held. It then writes the header, and
// deletes the runs that are no longer listed, in one batch: a crash leaves both or neither. The
// batches of a new run must have been committed before.
//
// Readers switch before that batch, so that no new read starts on a deleted run. A pinned view
// still reads the old runs from its snapshot, and a read of one key starts again if it misses one.
func (s *State) switchRuns(change func(*index.Disk)) error {
	s.pruning.Lock() // Prune must not use the queue before the header has it
	defer s.pruning.Unlock()
	s.mu.Lock()
	before := s.view.Disk.Runs
	change(&s.view.Disk)
	s.publishIndexLocked()
	d := s.view.Disk
	s.mu.Unlock()
	if assert.Enabled() {
		checkDisk(d)
	}
	index.KeepSections(d.Runs, s.limits().SectionBytes)

	b := s.db.NewBatch()
	defer b.Close()
	if err := d.Write(b); err != nil {
		return err
	}
	for _, r := range before {
		if slices.Contains(d.Runs, r) {
			continue
		}
		if err := keyrun.Delete(b, r.ID); err != nil {
			return err
		}
	}
	return b.Commit()
}
