package mvcc

import (
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// buildInPlace is like build, but inserts each record as it is read, as a Writer does. That is
// slower, and needs no more memory than the index had before the restart. It reads only the records
// after the horizon.
func (s *State) buildInPlace(progress *loadProgress, opts Options) error {
	if err := s.loadHorizon(progress); err != nil {
		return err
	}
	err := eachEntry(s.db, s.disk.horizon+1, math.MaxInt64, func(e *entry) error {
		s.insertLoaded(e)
		if opts.MaySpill && e.sized&followedBit == 0 {
			if err := s.spillLoaded(e.main); err != nil {
				return err
			}
		}
		return progress.count()
	})
	if err != nil {
		return err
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

// eachEntry is like eachHead, but converts each record to a new entry.
func eachEntry(db pebble.Reader, from, to int64, visit func(*entry) error) error {
	// An entry is complete once the next record shows whether it ended its transaction.
	var last *entry
	err := eachHead(db, from, to, func(rev Revision, r record) error {
		e := last
		if last = loadedOf(rev, r).entry; e == nil {
			return nil
		}
		if e.main == rev.Main {
			e.sized |= followedBit
		}
		return visit(e)
	})
	if err != nil || last == nil {
		return err
	}
	return visit(last)
}

// markCompacted records that the logical size already excludes the compacted revisions.
func (s *State) markCompacted() {
	s.superseded.compact(s.meta.compacted)
	s.tombstones.compact(s.meta.compacted)
}

// loadHorizon inserts the keys that existed at the horizon, and all revisions of long keys.
func (s *State) loadHorizon(progress *loadProgress) error {
	if s.disk.horizon == 0 {
		return nil
	}
	skipped, err := tablesOf(s.db, diskQueuePrefix)
	if err != nil {
		return err
	}
	progress.total += progress.counted - recordsIn(skipped)
	d, err := newDiskIterator(s.db, longKeyPrefix)
	if err != nil {
		return err
	}
	for d.first(); d.entry != nil && err == nil; err = progress.count() {
		switch e := d.entry; {
		case e.main > s.disk.horizon:
			d.next()
		case isLong(e.key):
			s.setLatest(e)
			d.next()
		default:
			if d.skip(e.key); !e.dead() {
				s.live.set(e)
			}
		}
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

// insertLoaded makes e the latest revision of its key, and queues the resulting garbage.
func (s *State) insertLoaded(e *entry) {
	if old := s.setLatest(e); old != nil && !old.dead() {
		s.superseded.add(e.main, old.revision(), old.sized, old.key, old.sizeBytes())
	}
	if e.dead() {
		s.tombstones.add(e.main+1, e.revision(), e.sized, e.key, e.sizeBytes())
	}
}

// setLatest makes e the latest revision of its key, and returns the previous one or nil.
func (s *State) setLatest(e *entry) *entry {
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
	}
	return old
}
