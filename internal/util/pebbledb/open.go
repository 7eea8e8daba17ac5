package pebbledb

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Open is like pebble.Open, but starts no compaction unless it succeeds. Pebble would leave that
// compaction running on a closed database, where it panics. The concurrency limit of compactions
// must be constant.
func Open(dir string, opts *pebble.Options) (*pebble.DB, error) {
	s := &gatedScheduler{CompactionScheduler: opts.Experimental.CompactionScheduler}
	if s.CompactionScheduler == nil {
		s.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	}
	opts = opts.Clone()
	opts.Experimental.CompactionScheduler = s
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return nil, err
	}
	s.opened.Store(true)
	if granted, grant := s.TrySchedule(); granted {
		grant.Done() // this passes the grant to a compaction that is waiting
	}
	return db, nil
}

type gatedScheduler struct {
	pebble.CompactionScheduler
	opened atomic.Bool
}

// TrySchedule implements pebble.CompactionScheduler.
func (s *gatedScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if !s.opened.Load() {
		return false, nil
	}
	return s.CompactionScheduler.TrySchedule()
}
