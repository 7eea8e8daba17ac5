package store

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// compactionScheduler is Pebble's scheduler, with a workaround that makes it safe to cancel a
// manual compaction; see docs/internals/upstream-bugs.md.
type compactionScheduler struct {
	pebble.CompactionScheduler
	// ended is called after each compaction, without Pebble's locks. It delays the next one.
	ended func()
}

// newCompactionScheduler returns a scheduler for one database. The only exported constructor omits
// a timer that polls for a higher concurrency limit. The store's limit is constant.
func newCompactionScheduler(ended func()) compactionScheduler {
	return compactionScheduler{
		pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest(), ended,
	}
}

// Register implements pebble.CompactionScheduler.
func (s compactionScheduler) Register(goroutines int, db pebble.DBForCompaction) {
	s.CompactionScheduler.Register(goroutines, scheduledDB{db, s.ended})
}

// TrySchedule implements pebble.CompactionScheduler.
func (s compactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	granted, grant := s.CompactionScheduler.TrySchedule()
	return granted, &observedGrant{grant, s.ended}
}

// observedGrant is the permission for a compaction that calls ended.
type observedGrant struct {
	pebble.CompactionGrantHandle
	ended func()
}

// Done implements pebble.CompactionGrantHandle.
func (g *observedGrant) Done() {
	g.ended()
	g.CompactionGrantHandle.Done()
}

// scheduledDB is a database whose Schedule skips canceled compactions.
type scheduledDB struct {
	pebble.DBForCompaction
	ended func()
}

// Schedule starts the next compaction. Pebble caches its choice of that compaction, and panics if
// the compaction has been canceled since. By then it has emptied the cache and changed nothing
// else, and it releases its locks, so a second call chooses again.
func (d scheduledDB) Schedule(grant pebble.CompactionGrantHandle) (started bool) {
	grant = &observedGrant{grant, d.ended}
	defer func() {
		if r := recover(); r != nil {
			if !strings.HasPrefix(fmt.Sprint(r), "did not find manual compaction") {
				panic(r)
			}
			started = d.DBForCompaction.Schedule(grant)
		}
	}()
	return d.DBForCompaction.Schedule(grant)
}
