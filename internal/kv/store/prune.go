package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/chans"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// pruneStepSize limits one step of pruning, the background removal of compacted revisions. A
	// step either removes this many revisions from the index, blocking writes meanwhile, or deletes
	// this many of their records from Pebble.
	pruneStepSize = 250
	// prunePauseFactor is the ratio of the pause after a step to the duration of the step; see
	// pauseAfterStep. With a third of this value, compacting a million revisions noticeably slowed
	// down puts. With this value, pruning them takes about 45 seconds.
	prunePauseFactor = 149
	minPrunePause    = time.Millisecond
	maxPrunePause    = 60 * time.Millisecond
	// prunePauseHalfLife is the interval at which the pauses between pruning steps are halved while
	// pruning keeps running.
	prunePauseHalfLife = time.Minute
	// pruneCheckInterval is the interval at which AwaitPruning checks for completion.
	pruneCheckInterval = time.Millisecond
	// reclaimDelay is how long after pruning the store checks that the disk space has been freed.
	// Writes normally cause the flushes and merges that free it, but a quiet member has none.
	reclaimDelay = 10 * time.Second
	// The check merges the tables only if they exceed the logical size by a quarter and by
	// minWasteBytes.
	minWasteBytes = 1 << 20
)

// PruneStep describes one step of the background removal of compacted revisions.
type PruneStep struct {
	// Revisions is the number of revisions removed from the index. It is 0 if the step only deleted
	// records from disk.
	Revisions int
	// Took is the duration of the step.
	Took time.Duration
	// Compaction is the total duration of pruning if this step completed a compaction, and 0
	// otherwise.
	Compaction time.Duration
}

// pruner removes compacted revisions in the background, and reclaims their disk space.
type pruner struct {
	db      *database
	indexer *indexer
	due     chan struct{} // wakes run
	awaited chan struct{} // ends a pause of run
	// waiters counts the calls of AwaitPruning.
	waiters atomic.Int32
	// reclaimAbandoned is set until the pruning goroutine takes over from a canceled Reclaim.
	reclaimAbandoned atomic.Bool
}

// trigger wakes the pruning goroutine or, in deterministic mode, runs one step directly.
func (p *pruner) trigger(g *generation) {
	if p.db.opts.Deterministic {
		p.step(g)
	} else {
		chans.Signal(p.due)
	}
}

// step runs one step, and reports whether another one is due.
func (p *pruner) step(g *generation) (more bool) {
	if g.damage.halted.Load() != nil {
		return false
	}
	more, err := g.state.Prune(pruneStepSize)
	if err != nil {
		p.db.backgroundFailed(g, err)
	}
	return more
}

// run removes compacted revisions in small steps, so that writes can proceed in between.
// reported is the compaction revision at startup. The caller reads it, because a compaction can be
// applied before this goroutine runs.
func (p *pruner) run(reported int64) {
	var reclaim <-chan time.Time
	for {
		select {
		case <-reclaim:
			reclaim = nil
			p.db.running.Go(p.reclaimWaste)
			continue
		case <-p.due:
		case <-p.db.stop:
			return
		}
		start := time.Now()
		p.prepareForPruning()
		for more, removed := true, false; more; {
			g := p.db.generation()
			began, pruned := time.Now(), g.state.Counts().Pruned
			g.monitor.pruning.Store(max(g.state.CompactRevision(), 0))
			more = p.step(g)
			took := time.Since(began)
			compacted := g.state.CompactRevision()
			step := PruneStep{Revisions: int(g.state.Counts().Pruned - pruned), Took: took}
			if !more {
				p.indexer.trigger(g) // pruning postpones mvcc.State.Spill
			}
			p.db.release(g)
			if g.damage.halted.Load() != nil {
				break
			}
			if removed = removed || step.Revisions > 0; removed && !more {
				reclaim = time.After(reclaimDelay)
			}
			if !more && compacted != reported {
				reported = compacted
				p.db.opts.Logger.Info("finished scheduled compaction", "compact-revision",
					compacted)
				step.Compaction = time.Since(start)
			}
			if p.db.opts.Pruned != nil {
				p.db.opts.Pruned(step)
			}
			pause := pauseAfterStep(took, time.Since(start))
			if p.isUrgent() {
				pause = minPrunePause
			}
			if p.waiters.Load() > 0 {
				pause = min(pause, took)
			}
			select {
			case <-time.After(pause):
			case <-p.awaited:
			case <-p.db.stop:
				return
			}
		}
		if p.reclaimAbandoned.Load() && !p.Pruning() { // a compaction may have begun in the pause
			reclaim = time.After(0)
		}
	}
}

func (p *pruner) isUrgent() bool {
	return p.db.opts.PruneUrgently != nil && p.db.opts.PruneUrgently()
}

// pauseAfterStep returns how long to pause after a pruning step, given the duration of the step and
// how long pruning has been running. All members prune at the same time: without pauses, three
// members on two busy cores served almost no writes for more than a second after a million
// revisions were compacted. The pauses shrink over time so that pruning keeps up with a high write
// rate.
func pauseAfterStep(took, elapsed time.Duration) time.Duration {
	return max(min(prunePauseFactor*took, maxPrunePause)>>(elapsed/prunePauseHalfLife),
		minPrunePause)
}

// Pruning reports whether compacted revisions are still being removed.
func (p *pruner) Pruning() bool {
	g := p.db.generation()
	defer p.db.release(g)
	_, done := g.state.Pruned()
	return !done
}

// AwaitPruning waits until the compacted revisions have been removed, so that no snapshot or export
// contains them. Meanwhile, pruning runs without its long pauses.
func (p *pruner) AwaitPruning(ctx context.Context) error {
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	chans.Signal(p.awaited)
	check := time.NewTicker(pruneCheckInterval)
	defer check.Stop()
	for p.Pruning() {
		if err := p.db.damage.Load().halted.Load(); err != nil {
			return *err
		}
		select {
		case <-check.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-p.db.stop:
			return ErrClosed
		}
	}
	return nil
}

// Reclaim is like AwaitPruning, and then rewrites the tables that still hold removed revisions. It
// blocks neither reads nor writes. If ctx ends first, the work continues in the background.
func (p *pruner) Reclaim(ctx context.Context) (err error) {
	defer func() {
		if err != nil && ctx.Err() != nil && !p.db.opts.Deterministic {
			p.reclaimAbandoned.Store(true)
			p.trigger(nil)
		}
	}()
	if err := p.AwaitPruning(ctx); err != nil {
		return err
	}
	g, err := p.db.acquireOpen()
	if err != nil {
		return err
	}
	defer p.db.endRead(g, &err)
	g.monitor.pacer.addWaiters(1)
	defer g.monitor.pacer.addWaiters(-1)
	if err := p.purgeIndex(ctx, g); err != nil {
		return err
	}
	from, to := mvcc.DerivedRecords()
	return cmp.Or(p.mergeCompacted(ctx, g), p.merge(ctx, g, from, to))
}

// purgeIndex removes the compacted revisions from the disk index. If ctx ends first, the indexer
// completes the merge.
func (p *pruner) purgeIndex(ctx context.Context, g *generation) error {
	defer p.indexer.trigger(g)
	// Under constant writes, there is always more work, and soon another compaction.
	for at := g.state.CompactRevision(); !p.db.isClosed(); {
		more, err := g.state.Purge(at)
		if err := cmp.Or(err, context.Cause(ctx)); !more || err != nil {
			return err
		}
	}
	return ErrClosed
}

// mergeCompacted merges the deletions of compacted revisions with the tables that hold them.
func (p *pruner) mergeCompacted(ctx context.Context, g *generation) error {
	revision := g.state.CompactRevision()
	if revision <= 0 {
		return nil
	}
	from, to := mvcc.RecordsUpTo(revision)
	return p.merge(ctx, g, from, to)
}

// merge compacts a range of Pebble keys. The caller holds a reference to g. If ctx ends, only the
// wait does. Close cancels the compaction, which could otherwise take minutes.
func (p *pruner) merge(ctx context.Context, g *generation, from, to []byte) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p.db.mu.RLock()
	if p.db.closed {
		p.db.mu.RUnlock()
		return ErrClosed
	}
	untilClose, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	g.refs.Add(1)
	p.db.running.Go(func() {
		defer cancel()
		err := pebbledb.Unwrap(g.db).Compact(untilClose, from, to, false)
		p.db.release(g)
		result <- err
	})
	p.db.running.Go(func() {
		select {
		case <-p.db.stop:
			cancel()
		case <-untilClose.Done():
		}
	})
	p.db.mu.RUnlock()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case err := <-result:
		switch {
		case errors.Is(err, context.Canceled):
			return ErrClosed
		case err != nil:
			return fmt.Errorf("failed to reclaim the space of compacted revisions: %w", err)
		}
		return nil
	}
}

// reclaimWaste frees the space of pruned revisions if writes have not done so.
func (p *pruner) reclaimWaste() {
	g, err := p.db.acquireOpen()
	if err != nil {
		return // closed
	}
	defer p.db.release(g)
	size := g.state.LogicalBytes()
	if !p.reclaimAbandoned.Swap(false) &&
		pebbledb.Unwrap(g.db).Metrics().Total().TablesSize <= size+size/4+minWasteBytes {
		return
	}
	if err := p.mergeCompacted(context.Background(), g); err != nil && !p.db.isClosed() {
		p.db.opts.Logger.Warn("failed to reclaim disk space", "error", err)
	}
}
