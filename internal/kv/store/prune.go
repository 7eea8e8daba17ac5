package store

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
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
	// Writes cause the flushes and file compactions that free it, but a quiet member has none.
	reclaimDelay = 10 * time.Second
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
	urgent  atomic.Pointer[func() bool] // see Store.PruneUrgentlyIf
	db      *database
	indexer *indexer
	stager  *stager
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
		wait.Signal(p.due)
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
	loop := pruneLoop{pruner: p, reported: reported}
	for {
		select {
		case <-loop.reclaim:
			loop.reclaim = nil
			p.db.running.Go(p.reclaimWaste) // it can take minutes, and must not delay pruning
			continue
		case <-p.due:
		case <-p.db.stop:
			return
		}
		loop.pruneAll()
		if p.db.isClosed() {
			return
		}
		// A compaction may have begun in the last pause, and its pruning must come first.
		if p.reclaimAbandoned.Load() && !p.Pruning() {
			loop.reclaim = time.After(0) // the next iteration takes over from Reclaim
		}
	}
}

// pruneLoop is the state of the pruning goroutine.
type pruneLoop struct {
	*pruner
	reported int64            // the last compaction revision whose completion was reported
	reclaim  <-chan time.Time // fires when reclaimWaste is due; nil if that is not scheduled
}

// pruneProgress is the state of pruning after a step.
type pruneProgress int

const (
	pruneContinues   pruneProgress = iota
	pruneAwaitsSpace               // the key index must move to disk first, and does not fit
	pruneDone
	pruneHalted // by an error, until the database is replaced
)

// pruneAll alternates between steps and pauses, until no work remains, an error halts it, or the
// store is closed.
func (l *pruneLoop) pruneAll() {
	start := time.Now()
	l.prepareForPruning()
	removedAny := false
	for {
		result := l.timedStep()
		if result.progress == pruneHalted {
			return
		}
		removedAny = removedAny || result.Revisions > 0
		isDone := result.progress == pruneDone
		if isDone && removedAny {
			l.reclaim = time.After(reclaimDelay)
		}
		// Open and Install also wake the goroutine, without a new compaction.
		if isDone && result.compacted != l.reported {
			l.reported = result.compacted
			l.db.opts.Logger.Info("finished scheduled compaction", "compact-revision", l.reported)
			result.Compaction = time.Since(start)
		}
		if l.db.opts.Pruned != nil {
			l.db.opts.Pruned(result.PruneStep)
		}
		select {
		case <-time.After(l.choosePause(result.progress, result.Took, time.Since(start))):
		case <-l.awaited:
		case <-l.db.stop:
			return
		}
		if isDone {
			return
		}
	}
}

// pruneResult is the outcome of one step of the pruning goroutine.
type pruneResult struct {
	PruneStep
	compacted int64 // the compaction revision after the step
	progress  pruneProgress
}

// timedStep runs and measures one step. It acquires the database for that step only, so that
// pruning does not keep one that a snapshot has replaced.
func (p *pruner) timedStep() (result pruneResult) {
	g := p.db.acquire()
	defer p.db.release(g)
	began := time.Now()
	prunedBefore := g.state.Counts().Pruned
	// Before the first compaction, the revision may be -1, but the monitor expects 0.
	g.monitor.pruningRevision.Store(max(g.state.CompactRevision(), 0))
	more := p.step(g)
	result.Took = time.Since(began)
	result.Revisions = int(g.state.Counts().Pruned - prunedBefore)
	result.compacted = g.state.CompactRevision()
	switch {
	case g.damage.halted.Load() != nil:
		result.progress = pruneHalted
	case !more:
		p.indexer.trigger(g) // pruning postpones the work on the disk index
		result.progress = pruneDone
	case g.state.PruneDenial() != nil:
		p.indexer.trigger(g) // the indexer retries the denied work
		result.progress = pruneAwaitsSpace
	default:
		result.progress = pruneContinues
	}
	return result
}

// choosePause returns the pause after a step. elapsed is the time since pruning began.
func (p *pruner) choosePause(progress pruneProgress, took, elapsed time.Duration) time.Duration {
	if progress == pruneAwaitsSpace {
		return spaceRetryInterval
	}
	pause := pauseAfterStep(took, elapsed)
	if p.isUrgent() {
		pause = minPrunePause
	}
	if p.waiters.Load() > 0 {
		return min(pause, took) // short, but writes can still run between two steps
	}
	return pause
}

func (p *pruner) isUrgent() bool {
	urgent := p.urgent.Load()
	return urgent != nil && (*urgent)()
}

// pauseAfterStep returns how long to pause after a pruning step, given the duration of the step and
// how long pruning has been running. All members prune at the same time: without pauses, three
// members on two busy cores served almost no writes for more than a second after a million
// revisions were compacted. The pauses shrink over time so that pruning keeps up with a high write
// rate.
func pauseAfterStep(took, elapsed time.Duration) time.Duration {
	halvings := elapsed / prunePauseHalfLife
	pause := min(prunePauseFactor*took, maxPrunePause)
	return max(pause>>halvings, minPrunePause)
}

// Pruning reports whether compacted revisions are still being removed.
func (p *pruner) Pruning() bool {
	g := p.db.acquire()
	defer p.db.release(g)
	_, done := g.state.Pruned()
	return !done
}

// AwaitPruning waits until the compacted revisions have been removed, so that no snapshot or export
// contains them. Meanwhile, pruning runs without its long pauses. It returns
// disk.ErrInsufficient if pruning has to wait for disk space.
func (p *pruner) AwaitPruning(ctx context.Context) error {
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	p.indexer.retry() // an earlier denial must not be returned if space has been freed since
	wait.Signal(p.awaited)
	return p.await(ctx, func() (done bool, err error) {
		g := p.db.acquire()
		defer p.db.release(g)
		_, done = g.state.Pruned()
		if done {
			return true, nil
		}
		if cause := g.damage.halted.Load(); cause != nil {
			return false, *cause
		}
		return false, g.state.PruneDenial()
	}, pruneCheckInterval)
}

// await polls until check is done or fails, ctx ends, or the store is closed.
func (p *pruner) await(
	ctx context.Context, check func() (done bool, err error), interval time.Duration,
) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		done, err := check()
		if done || err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-p.db.stop:
			return ErrClosed
		}
	}
}
