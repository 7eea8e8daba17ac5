package mvcc

import (
	"errors"
	"math"
)

// buildInPlace is like build, but inserts each record as it is read, as a Writer does. That is
// slower, and needs no more memory than the index had before the restart. It reads only the records
// after the horizon.
func (s *State) buildInPlace(progress *loadProgress, opts Options) error {
	if err := s.loadHorizon(progress); err != nil {
		return err
	}
	// An entry is inserted once the next record shows whether it ended its transaction.
	var last *entry
	err := eachHead(s.db, s.disk.horizon+1, math.MaxInt64, func(rev Revision, r record) error {
		e := last
		if last = loadedOf(rev, r).entry; e == nil {
			return nil
		}
		if e.main == rev.Main {
			e.sized |= followedBit
		}
		s.insertLoaded(e)
		if opts.MaySpill && e.main < rev.Main {
			if err := s.spillLoaded(e.main); err != nil {
				return err
			}
		}
		return progress.count()
	})
	if err != nil {
		return err
	}
	if last != nil {
		s.insertLoaded(last)
	}
	s.live.ascend(interval{unbounded: true}, func(e *entry) bool {
		if e.lease() != 0 && opts.Leased != nil {
			opts.Leased(e.key, e.lease())
		}
		return true
	})
	s.markCompacted()
	return nil
}

// markCompacted records that the logical size already excludes the compacted revisions.
func (s *State) markCompacted() {
	s.superseded.compact(s.meta.compacted)
	s.tombstones.compact(s.meta.compacted)
}

// loadHorizon inserts the keys that existed at the horizon.
func (s *State) loadHorizon(progress *loadProgress) error {
	if s.disk.horizon == 0 {
		return nil
	}
	skipped, err := tablesOf(s.db, diskQueuePrefix)
	if err != nil {
		return err
	}
	progress.total += progress.counted - recordsIn(skipped)
	d, err := newDiskIterator(s.db)
	if err != nil {
		return err
	}
	for d.seek("", math.MaxInt64); d.entry != nil && err == nil; d.skip(d.entry.key) {
		if !d.entry.dead() {
			s.live.set(d.entry)
		}
		err = progress.count()
	}
	return errors.Join(err, d.close())
}

// spillLoaded keeps the history within its limit, once the revisions up to last are inserted.
func (s *State) spillLoaded(last int64) error {
	for {
		if used, limit := s.historyMemoryLocked(); used <= limit {
			return nil
		}
		s.markCompacted()
		if err := s.spill(last); err != nil {
			return err
		}
	}
}

// insertLoaded makes e the latest revision of its key.
func (s *State) insertLoaded(e *entry) {
	to, from := s.live, s.dead
	if e.dead() {
		to, from = from, to
	}
	old := to.set(e)
	if old == nil && from.get(e.key) != nil {
		old = from.remove(e.key)
	}
	if old != nil {
		e.key, e.more = old.key, old.withOlder(e.lease())
		if !old.dead() {
			s.superseded.add(e.main, old.revision(), old.sized, old.key, old.sizeBytes())
		}
	}
	if e.dead() {
		s.tombstones.add(e.main+1, e.revision(), e.sized, e.key, e.sizeBytes())
	}
}
