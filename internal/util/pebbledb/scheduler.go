package pebbledb

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// scheduler runs the compactions of one database, one at a time, like Pebble's default. It works
// around two faults that docs/internals/upstream-bugs.md describes: a failed Open leaves its
// compaction running, and canceling a queued compaction can cause a panic.
//
// The right to compact is one slot. Open holds it first, and keeps it if it fails. A compaction
// takes the slot if it is free, and otherwise waits until the holder passes it on.
type scheduler struct {
	db pebble.DBForCompaction // set by Register, before any other call
	// ended, unless nil, is called after each compaction, and returns the pause before the next.
	ended func() time.Duration

	// mu is acquired after Pebble's locks, so it must not be held during a call to db.
	mu      sync.Mutex
	taken   bool // the slot is held
	refused bool // a compaction has begun to wait since the last offer
	closed  bool
	offers  sync.WaitGroup // calls to db in progress
}

func newScheduler(ended func() time.Duration) *scheduler {
	return &scheduler{ended: ended, taken: true}
}

// Register implements pebble.CompactionScheduler.
func (s *scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

// Unregister implements pebble.CompactionScheduler. No call to the database follows it.
func (s *scheduler) Unregister() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.offers.Wait()
}

// TrySchedule implements pebble.CompactionScheduler. After a refusal, Pebble does not call it again
// until it has declined an offer.
func (s *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken || s.closed {
		s.refused = true
		return false, nil
	}
	s.taken = true
	return true, s
}

// Done implements pebble.CompactionGrantHandle.
func (s *scheduler) Done() {
	var pause time.Duration
	if s.ended != nil {
		pause = s.ended()
	}
	if pause > 0 {
		time.AfterFunc(pause, s.passSlot) // sleeping here would delay closing the database
		return
	}
	s.passSlot()
}

// passSlot gives the slot to a waiting compaction, or frees it. The caller holds the slot.
func (s *scheduler) passSlot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closed {
		s.refused = false
		s.offers.Add(1)
		s.mu.Unlock()
		accepted := s.offerSlot()
		s.mu.Lock()
		s.offers.Done()
		if accepted {
			return
		}
		if !s.refused {
			s.taken = false
			return
		}
		// A compaction began to wait just after Pebble declined. Nothing else would start it.
	}
}

// offerSlot starts the next compaction, and reports whether there was one. Pebble caches its choice
// of that compaction, and panics if the compaction has been canceled since. By then it has emptied
// the cache and changed nothing else, and it releases its locks, so a second call chooses again.
func (s *scheduler) offerSlot() (accepted bool) {
	defer func() {
		if r := recover(); r != nil {
			if !strings.HasPrefix(fmt.Sprint(r), "did not find manual compaction") {
				panic(r)
			}
			accepted = s.db.Schedule(s)
		}
	}()
	return s.db.Schedule(s)
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler. The limit is constant.
func (*scheduler) UpdateGetAllowedWithoutPermission() {}

// Started implements pebble.CompactionGrantHandle. The scheduler needs no measurements.
func (*scheduler) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (*scheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (*scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
