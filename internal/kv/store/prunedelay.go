package store

import (
	"context"
	"time"
)

// Pruning scatters deletions, so Pebble rewrites its base level of up to 64 MiB however few they
// are. With Options.DelayPruning, compactions in quick succession are therefore pruned together.
const (
	// pruneInterval is the maximum delay, measured from the start of the previous pruning run.
	pruneInterval = time.Minute
	// A run is due earlier if it frees maxDelayedBytes, or half as much as it keeps.
	maxDelayedBytes = 128 << 20
	// minDelayedDatabaseBytes is the logical size below which a rewrite is too cheap to delay.
	minDelayedDatabaseBytes = 16 << 20
	// delayCheckInterval is the interval at which a delayed run checks for memory pressure.
	delayCheckInterval = time.Second
	// delayedPruningTimeout is needed because later compactions can prolong a run indefinitely.
	delayedPruningTimeout = 5 * time.Second
)

// worthDelaying reports whether pruning would free too little to pay for the rewrite.
func worthDelaying(unprunedBytes, logicalBytes int64) bool {
	return logicalBytes >= minDelayedDatabaseBytes && unprunedBytes > 0 &&
		unprunedBytes < min(logicalBytes/2, maxDelayedBytes)
}

// pruningDelay returns the time until the next check of a delayed run, or 0 if the run is due. left
// is the remainder of pruneInterval.
func (s *Store) pruningDelay(left time.Duration) time.Duration {
	if !s.opts.DelayPruning || left <= 0 || s.reclaimAbandoned.Load() ||
		s.pruneWaiters.Load() > 0 || s.pruneUrgently() {
		return 0
	}
	g := s.generation()
	defer s.release(g)
	if g.state.HistoryOverLimit() ||
		!worthDelaying(g.state.UnprunedBytes(), g.state.LogicalBytes()) {
		return 0
	}
	return min(left, delayCheckInterval)
}

// FinishDelayedPruning starts a delayed pruning run now, and waits for it for at most
// delayedPruningTimeout. Pruning reports whether compacted revisions remain.
func (s *Store) FinishDelayedPruning(ctx context.Context) {
	if s.pruneDelayed.Load() {
		ctx, cancel := context.WithTimeout(ctx, delayedPruningTimeout)
		defer cancel()
		_ = s.AwaitPruning(ctx) // the run continues in the background
	}
}
