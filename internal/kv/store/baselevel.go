package store

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// clearBaseLevelTimeout limits how long pruning waits for clearBaseLevel. A move costs one sync of
// Pebble's manifest.
const clearBaseLevelTimeout = 250 * time.Millisecond

// prepareForPruning calls clearBaseLevel, unless pruning is needed at once or the moves would have
// to wait for a merge.
func (s *Store) prepareForPruning() {
	g := s.generation()
	defer s.release(g)
	if _, done := g.state.Pruned(); done || s.pruneWaiters.Load() > 0 || s.pruneUrgently() ||
		g.db.Metrics().Compact.NumInProgress > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), clearBaseLevelTimeout)
	defer cancel()
	if err := s.clearBaseLevel(ctx, g); err != nil && ctx.Err() == nil && !s.isClosed() {
		s.opts.Logger.Warn("failed to move tables before pruning", "error", err)
	}
}

// clearBaseLevel moves the tables that are about to be pruned out of Pebble's base level, without
// rewriting them. Every flush is merged into that level at once, and pruning scatters its
// deletions, so a few of them would cause up to 64 MiB to be rewritten. In a level of their own,
// deletions accumulate until a merge frees enough space.
func (s *Store) clearBaseLevel(ctx context.Context, g *generation) error {
	levels, err := g.db.SSTables()
	if err != nil {
		return err
	}
	// Pebble does not report its base level, but every flush adds metadata to it.
	base := 1 + slices.IndexFunc(levels[1:len(levels)-1],
		func(tables []pebble.SSTableInfo) bool { return len(tables) > 0 })
	if base == 0 {
		return nil // the base level is the last one
	}
	from, to := mvcc.RecordsUpTo(g.state.CompactRevision())
	for {
		// Pebble moves a table only if it is the only one in the range.
		table, ok := movableTable(levels, base, from, to)
		if !ok {
			return nil
		}
		from = append(slices.Clone(table.Largest.UserKey), 0)
		if err := s.merge(ctx, g, table.Smallest.UserKey, from); err != nil {
			return err
		}
		if levels, err = g.db.SSTables(); err != nil {
			return err
		}
	}
}

// movableTable returns the first table of a level that starts in [from, to) and overlaps no other.
func movableTable(
	levels [][]pebble.SSTableInfo, level int, from, to []byte,
) (pebble.SSTableInfo, bool) {
	for _, table := range levels[level] {
		first := table.Smallest.UserKey
		if bytes.Compare(from, first) <= 0 && bytes.Compare(first, to) < 0 &&
			!overlapsAnother(table, levels) {
			return table, true
		}
	}
	return pebble.SSTableInfo{}, false
}

func overlapsAnother(table pebble.SSTableInfo, levels [][]pebble.SSTableInfo) bool {
	for _, tables := range levels {
		for _, other := range tables {
			if other.FileNum != table.FileNum &&
				bytes.Compare(other.Smallest.UserKey, table.Largest.UserKey) <= 0 &&
				bytes.Compare(table.Smallest.UserKey, other.Largest.UserKey) <= 0 {
				return true
			}
		}
	}
	return false
}
