package sim

import (
	"context"
	"errors"
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// This file has the work on a member's database that does not come from the Raft log.

// drawMaintenance selects each kind of that work for half of the runs with the real store. Runs
// with corruption have none, because the checks assume a readable database.
func drawMaintenance(rng *rand.Rand, p *profile) {
	if !p.realStore || p.corrupts {
		return
	}
	p.engineFlushes = rng.IntN(2) == 0
	p.defragments = rng.IntN(2) == 0
	if p.defragments {
		p.opWeights[opCompact] = 1 // otherwise there is nothing to reclaim
	}
	p.backups = rng.IntN(2) == 0
	p.nearlyFull = rng.IntN(2) == 0
}

// startMaintenance schedules the maintenance of a member that has just started.
func (m *member) startMaintenance() {
	if m.w.profile.defragments {
		m.scheduleDefragment()
	}
	if m.w.profile.backups {
		m.scheduleBackup()
	}
}

// engineFlushOdds is the mean number of calls of maybeFlushEngine for one flush.
const engineFlushOdds = 100

// maybeFlushEngine is called in the middle of Apply, before and after it writes its batch. In
// production, Pebble flushes whenever a memtable is full. Whatever Apply has written by then must
// be consistent after a crash (invariant R1).
func (m *member) maybeFlushEngine() {
	w := m.w
	if !w.profile.engineFlushes || w.healing || w.rng.IntN(engineFlushOdds) != 0 {
		return
	}
	w.counts[FlushesInApply]++
	if err := m.database().Flush(); err != nil {
		w.fail("member %s failed to flush its database: %w", m.id, err)
	}
}

// scheduleDefragment defragments the database after a random delay, and repeats.
func (m *member) scheduleDefragment() {
	w := m.w
	m.after(drawMean(w.rng, 5*time.Second), func() {
		if w.healing {
			return
		}
		m.scheduleDefragment()
		if m.database().Pruning() {
			return // Reclaim would wait for the pruning steps, which only Apply runs here
		}
		w.counts[Defragmentations]++
		m.maybeArm(4)
		err := m.runJob(func() error { return m.database().Reclaim(context.Background()) })
		awaitsBackup := m.backup != nil && errors.Is(err, store.ErrReadsOpen)
		if err != nil && !awaitsBackup && !disk.IsInsufficient(err) {
			w.fail("member %s failed to defragment its database: %w", m.id, err)
		}
	})
}

// scheduleBackup opens a view of the database after a random delay, reads it slowly, and repeats.
// The view must not change while the member applies entries or installs a snapshot (invariant R11).
func (m *member) scheduleBackup() {
	w := m.w
	m.after(drawMean(w.rng, time.Second), func() {
		if w.healing {
			return
		}
		view, err := m.state.View()
		if err != nil {
			w.fail("member %s failed to begin a backup: %w", m.id, err)
			return
		}
		m.backup = view
		before := m.hashOf(view)
		m.after(drawMean(w.rng, 5*time.Second), func() {
			w.counts[Backups]++
			if m.hashOf(view) != before {
				w.fail("the backup of member %s at entry %d changed while it was read", m.id,
					view.Position().Index)
			}
			m.endBackup()
			m.scheduleBackup()
		})
	})
}

// hashOf returns a hash of a view's snapshot stream.
func (m *member) hashOf(view group.View) uint64 {
	h := fnv.New64a()
	if _, err := view.WriteTo(h); err != nil {
		m.w.fail("member %s failed to read a backup: %w", m.id, err)
	}
	return h.Sum64()
}

// endBackup closes the view of the backup in progress, if there is one.
func (m *member) endBackup() {
	view := m.backup
	if view == nil {
		return
	}
	m.backup = nil
	if err := view.Close(); err != nil {
		m.w.fail("member %s failed to end a backup: %w", m.id, err)
	}
}
