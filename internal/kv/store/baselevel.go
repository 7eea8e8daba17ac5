package store

import (
	"bytes"
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// clearBaseLevelTimeout limits how long pruning waits for clearBaseLevel. A move costs one sync of
// Pebble's manifest.
const clearBaseLevelTimeout = 250 * time.Millisecond

// prepareForPruning calls clearBaseLevel if pruning is pending and is not needed at once.
func (p *pruner) prepareForPruning() {
	mustHurry := p.waiters.Load() > 0 || p.isUrgent()
	if !p.Pruning() || mustHurry {
		return
	}
	g := p.db.acquire()
	defer p.db.release(g)
	ctx, cancel := context.WithTimeout(context.Background(), clearBaseLevelTimeout)
	defer cancel()
	err := p.clearBaseLevel(ctx, g)
	// Pruning is correct without the moves, so a timeout or a shutdown is not worth a warning.
	wasInterrupted := ctx.Err() != nil || p.db.isClosed()
	if err != nil && !wasInterrupted {
		p.db.opts.Logger.Warn("failed to move tables before pruning", "error", err)
	}
}

// clearBaseLevel moves the tables that are about to be pruned out of Pebble's base level, without
// rewriting them. Every flush is compacted into that level at once, and pruning scatters its
// deletions, so a few of them would cause up to 64 MiB to be rewritten. In a level of their own,
// deletions accumulate until a compaction frees enough space.
func (p *pruner) clearBaseLevel(ctx context.Context, g *generation) error {
	levels, err := pebbledb.Unwrap(g.db).SSTables()
	if err != nil {
		return err
	}
	base, hasLevelBelow := baseLevel(levels)
	if !hasLevelBelow {
		return nil
	}
	from, to := mvcc.RecordsUpTo(g.state.CompactRevision())
	// During a compaction, the moves would have to wait.
	if pebbledb.Unwrap(g.db).Metrics().Compact.NumInProgress > 0 {
		recordMovedEnd(g.monitor, levels, base, to)
		return nil
	}
	movedLevels, err := moveTables(ctx, p, g, levels, base, pebbledb.Bounds{Lower: from, Upper: to})
	recordMovedEnd(g.monitor, movedLevels, base, to) // after an error, some tables may have moved
	return err
}

// moveTables moves the movable tables that start within keys out of the base level. It returns the
// last list of levels that it has read, even with an error. As a method of pruner, it would expose
// Pebble's types; see package pebbledb.
func moveTables(
	ctx context.Context, p *pruner, g *generation, levels [][]pebble.SSTableInfo, base int,
	keys pebbledb.Bounds,
) ([][]pebble.SSTableInfo, error) {
	// Each iteration advances from past one table, and compactFiles fails once ctx has ended.
	from := keys.Lower
	for {
		// Pebble moves a table only if it is the only one in the range.
		next, ok := movableTable(levels, base, from, keys.Upper)
		if !ok {
			return levels, nil
		}
		from = keyAfter(next.Largest.UserKey)
		if err := p.compactFiles(ctx, g, next.Smallest.UserKey, from); err != nil {
			return levels, err
		}
		afterMove, err := pebbledb.Unwrap(g.db).SSTables()
		if err != nil {
			return levels, err
		}
		levels = afterMove
	}
}

// baseLevel returns the level into which L0 is compacted, unless that is the last one. Pebble does
// not report it, but every flush adds metadata to it, so it is the first nonempty level below L0.
func baseLevel(levels [][]pebble.SSTableInfo) (base int, hasLevelBelow bool) {
	for level := 1; level < len(levels)-1; level++ {
		if len(levels[level]) > 0 {
			return level, true
		}
	}
	return 0, false
}

// movableTable returns the first table of a level that starts in [from, to) and overlaps no other.
func movableTable(
	levels [][]pebble.SSTableInfo, level int, from, to []byte,
) (pebble.SSTableInfo, bool) {
	for _, file := range levels[level] {
		first := file.Smallest.UserKey
		startsInRange := bytes.Compare(from, first) <= 0 && bytes.Compare(first, to) < 0
		if startsInRange && !overlapsAnother(file, levels) {
			return file, true
		}
	}
	return pebble.SSTableInfo{}, false
}

func overlapsAnother(file pebble.SSTableInfo, levels [][]pebble.SSTableInfo) bool {
	for _, level := range levels {
		for _, other := range level {
			overlaps := bytes.Compare(other.Smallest.UserKey, file.Largest.UserKey) <= 0 &&
				bytes.Compare(file.Smallest.UserKey, other.Largest.UserKey) <= 0
			if overlaps && other.FileNum != file.FileNum {
				return true
			}
		}
	}
	return false
}

// recordMovedEnd records the end of those tables below the base level that start before limit. New
// tables are split at that key. Without the split, revisions that were not moved in time could
// share a table with deletions of older ones. That table could not be moved, and each flush would
// rewrite it.
func recordMovedEnd(m *diskMonitor, levels [][]pebble.SSTableInfo, base int, limit []byte) {
	var last []byte
	for level := base + 1; level < len(levels); level++ {
		for _, file := range levels[level] {
			startsBeforeLimit := bytes.Compare(file.Smallest.UserKey, limit) < 0
			if startsBeforeLimit && bytes.Compare(file.Largest.UserKey, last) > 0 {
				last = file.Largest.UserKey
			}
		}
	}
	m.movedEnd.Store(new(keyAfter(last)))
}

// tableEnd returns the exclusive upper bound for a table that starts at key, or nil for none.
func (m *diskMonitor) tableEnd(key []byte) []byte {
	end := mvcc.TableEndAround(key, m.pruningRevision.Load())
	moved := m.movedEnd.Load()
	spansMovedEnd := moved != nil && bytes.Compare(key, *moved) < 0 &&
		bytes.Compare(*moved, end) < 0
	if spansMovedEnd {
		return *moved
	}
	return end
}
