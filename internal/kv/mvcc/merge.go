package mvcc

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
)

const (
	// A run is merged with all newer ones once those are mergeRatio times as large. Six runs of
	// about the same size are thus merged, and a change is rewritten three or four times in an
	// index of a hundred million keys. A higher ratio saves writes, but a range reads more runs.
	mergeRatio = 4.5
	// A run counts as at least 1/smallRunShare of a layer, so that frequent compactions, each of
	// which adds a run, do not add levels of tiny runs.
	smallRunShare = 16
	// All runs are merged once the compacted revisions that they list are 1/garbageShare of the
	// logical size. That bounds their disk space.
	garbageShare = 2
	// mergeBytesPerChange is the merging that each change allows without a pause: about what its
	// rewrites at all levels take. Each run that awaits a merge slows down every write of a new
	// key, so merges that paused during a bulk load would cost more than they save.
	mergeBytesPerChange = 1 << 10
)

// mergeJob merges the runs in [first, end).
type mergeJob struct {
	first, end int
	// If the job merges all runs, compacted and freed are the compaction revision and the offset in
	// the disk queue that it has caught up with.
	compacted, freed int64
	run              *keyrun.Writer
}

// nextMergeLocked returns the oldest run that should be merged with all newer ones. It passes over
// the runs that are being merged. With purge, any compacted revision calls for a merge.
func (s *State) nextMergeLocked(purge bool) (first int, due bool) {
	d := &s.disk
	garbage := d.freed - d.merged
	if s.mergingRuns == 0 && garbage > 0 && (purge || garbage > s.meta.bytes/garbageShare) {
		return 0, true
	}
	small, newer := s.limits().layerBytes/smallRunShare+1, int64(0)
	for i := len(d.runs) - 1; i >= s.mergingRuns; i-- {
		size := max(d.runs[i].SizeBytes, small)
		if float64(newer) >= mergeRatio*float64(size) {
			first, due = i, true
		}
		newer += size
	}
	return first, due
}

// mergeRuns advances the newest merge. A large merge takes minutes, so the runs that are added
// meanwhile are merged first.
func (s *State) mergeRuns() error {
	last := len(s.work.merges) - 1
	if last < 0 {
		return nil // a write has changed the decision
	}
	job := s.work.merges[last]
	run, err := s.stepMerge(job)
	for run == nil && err == nil && s.mayMergeAhead() {
		run, err = s.stepMerge(job)
	}
	if run == nil || err != nil {
		return err
	}
	s.work.merges = slices.Delete(s.work.merges, last, last+1)
	return s.switchRuns(func(d *diskIndex) {
		d.runs = slices.Concat(d.runs[:job.first], []*keyrun.Run{run}, d.runs[job.end:])
		d.merged = max(d.merged, job.freed)
		s.purgedAt = max(s.purgedAt, job.compacted)
		s.mergingRuns = 0
		if last > 0 {
			s.mergingRuns = s.work.merges[last-1].end
		}
	})
}

// stepMerge takes one step of a merge. It forgives most of a debt that has built up while no merge
// was due. An addition to the debt that it overwrites only causes a pause.
func (s *State) stepMerge(job *mergeJob) (*keyrun.Run, error) {
	l := s.limits()
	debt := min(s.mergeDebtBytes.Load(), l.layerBytes)
	s.mergeDebtBytes.Store(max(debt-int64(l.stepBytes), 0))
	return s.writeStep(job.run.Step)
}

// mergesLag reports whether merging should not pause. It is safe for concurrent use.
func (s *State) mergesLag() bool {
	return len(*s.runs.Load()) > manyRuns || s.mergeDebtBytes.Load() >= int64(s.limits().stepBytes)
}

// mayMergeAhead reports whether a merge should take another step without a new decision. A full
// layer is more urgent.
func (s *State) mayMergeAhead() bool {
	return s.mergesLag() && s.layerBytes.Load() <= s.limits().layerBytes && s.isLockedByWriter()
}

func (s *State) startMergeIfDue(purge bool) {
	s.mu.RLock()
	first, due := s.nextMergeLocked(purge)
	if !due {
		s.mu.RUnlock()
		return
	}
	runs := s.disk.runs
	job := &mergeJob{
		first: first, end: len(runs),
		run: s.newRunWriterLocked(keyrun.Merge(s.db.Reader, runs[first:])),
	}
	if first == 0 {
		job.compacted, job.freed = s.meta.compacted, s.disk.freed
	}
	s.mu.RUnlock()
	s.work.merges = append(s.work.merges, job)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mergingRuns = job.end
}
