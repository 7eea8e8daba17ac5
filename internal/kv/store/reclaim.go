package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Operators defragment to erase a secret, so Reclaim must not succeed while any file has a pruned
// revision. Compacting its range is not enough. A long read, such as the download of a snapshot,
// keeps the revision in three ways:
//
//	a Pebble snapshot   compactions copy the revision, next to its deletion, and never rewrite
//	                    that table once it is in the bottom level
//	an iterator         the replaced tables are not deleted
//	a generation        a database that a snapshot has replaced is not deleted

const (
	// readCheckInterval is the interval at which Reclaim checks whether the older reads have ended.
	readCheckInterval = 10 * time.Millisecond
	// quietReadChecks is the number of those checks after which the wait is logged.
	quietReadChecks = 100
)

// ErrReadsOpen is wrapped by the error of a Reclaim that ends before an older read does.
var ErrReadsOpen = errors.New("a snapshot download or another long read still uses compacted " +
	"revisions: repeat the defragmentation after it has ended")

// Reclaim is like AwaitPruning, and then waits until no file of the database holds the removed
// revisions. It blocks neither reads nor writes, but waits for the reads that may still need those
// files. If ctx ends first, the space of the revisions is freed in the background.
func (p *pruner) Reclaim(ctx context.Context) error {
	err := p.erasePruned(ctx)
	wasAbandoned := err != nil && ctx.Err() != nil
	if wasAbandoned && !p.db.opts.Deterministic { // the pruning goroutine takes over
		p.reclaimAbandoned.Store(true)
		wait.Signal(p.due)
	}
	if disk.IsInsufficient(err) {
		return fmt.Errorf("%w: free up disk space, and repeat the defragmentation", err)
	}
	return err
}

// erasePruned does the work of Reclaim, until that is complete or ctx ends.
func (p *pruner) erasePruned(ctx context.Context) error {
	// A snapshot that was never installed may hold the revisions too.
	if err := p.stager.removeOvertaken(); err != nil {
		return err
	}
	for {
		if err := p.AwaitPruning(ctx); err != nil {
			return err
		}
		complete, err := p.reclaimCurrent(ctx)
		if err != nil {
			return err
		}
		if complete {
			break
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	// A replaced database is deleted when its last read ends.
	return p.awaitReads(ctx, func() (bool, error) { return p.db.open.isOnlyOne(), nil })
}

// reclaimCurrent erases the pruned revisions from the files of the current database. The work is
// not complete if that database still has revisions to prune, or if a snapshot replaces it
// meanwhile. The sender of a snapshot may not have pruned it.
func (p *pruner) reclaimCurrent(ctx context.Context) (complete bool, err error) {
	g, err := p.db.acquireOpen()
	if err != nil {
		return false, err
	}
	defer p.db.endRead(g, &err)
	g.monitor.pacer.addWaiters(1)
	defer g.monitor.pacer.addWaiters(-1)
	compacted := g.state.CompactRevision()
	if compacted <= g.erasedRevision.Load() {
		return true, nil // without waiting for any read
	}
	if _, pruned := g.state.Pruned(); !pruned {
		return false, nil // a snapshot or another compaction has arrived since AwaitPruning
	}
	// The records come first, because the index may need their space.
	from, to := mvcc.RecordsUpTo(compacted)
	if err := p.erase(ctx, g, from, to); err != nil {
		return false, err
	}
	if err := p.purgeIndex(ctx, g, compacted); err != nil {
		return false, err
	}
	derivedFrom, derivedTo := mvcc.DerivedRecords()
	if err := p.erase(ctx, g, derivedFrom, derivedTo); err != nil {
		return false, err
	}
	if err := p.awaitReplacedTables(ctx, g); err != nil {
		return false, err
	}
	g.erasedRevision.Store(compacted)
	return !g.retired.Load(), nil
}

// purgeIndex removes the revisions that a compaction has dropped from the disk index. If ctx ends
// first, the indexer completes the merge of its runs.
func (p *pruner) purgeIndex(ctx context.Context, g *generation, compacted int64) error {
	defer p.indexer.trigger(g)
	g.state.RetrySpill()
	for !p.db.isClosed() {
		more, err := g.state.Purge(compacted)
		switch {
		case err != nil:
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !more:
			return nil
		}
	}
	return ErrClosed
}

// erase rewrites the live tables that hold deleted or overwritten keys in [from, to).
func (p *pruner) erase(ctx context.Context, g *generation, from, to []byte) error {
	if err := p.compactFiles(ctx, g, from, to); err != nil {
		return err
	}
	sstables, err := tablesWithGarbage(g.db, from, to)
	if err != nil || len(sstables) == 0 {
		return err
	}
	// A Pebble snapshot has kept the garbage. A second compaction drops it only once every snapshot
	// is newer than all of these tables.
	var newest pebble.SeqNum
	for _, t := range sstables {
		newest = max(newest, t.LargestSeqNum)
	}
	err = p.awaitReads(ctx, func() (bool, error) {
		snapshots := pebbledb.Unwrap(g.db).Metrics().Snapshots
		return snapshots.Count == 0 || snapshots.EarliestSeqNum > newest, nil
	})
	if err != nil {
		return err
	}
	// Pebble rewrites a table only if a newer one overlaps it. Deleting range keys creates that
	// overlap and changes nothing, because the store has none.
	for _, t := range sstables {
		end := keyAfter(t.Largest.UserKey)
		err = pebbledb.Unwrap(g.db).RangeKeyDelete(t.Smallest.UserKey, end, pebble.NoSync)
		if err != nil {
			return err
		}
	}
	return p.compactFiles(ctx, g, from, to)
}

// tablesWithGarbage returns the tables in a range that have deletions, or keys that were kept only
// for a Pebble snapshot.
func tablesWithGarbage(db pebbledb.DB, from, to []byte) ([]pebble.SSTableInfo, error) {
	levels, err := pebbledb.Unwrap(db).SSTables(pebble.WithProperties(),
		pebble.WithKeyRangeFilter(from, to))
	if err != nil {
		return nil, err
	}
	hasNoGarbage := func(t pebble.SSTableInfo) bool {
		return t.Properties.NumDeletions == 0 && t.Properties.SnapshotPinnedKeys == 0
	}
	return slices.DeleteFunc(slices.Concat(levels...), hasNoGarbage), nil
}

// awaitReplacedTables waits until the files of the tables that are no longer live are deleted.
func (p *pruner) awaitReplacedTables(ctx context.Context, g *generation) error {
	unlisted := func() ([]string, error) {
		g.db.AwaitDeletions()
		if err := p.retryDeletions(g); err != nil {
			return nil, err
		}
		return p.db.opts.unlistedTables(g.db, g.name)
	}
	// A table that is being written is not live yet either, but soon will be. Only the tables that
	// are unlisted now count, or constant writes would prolong the wait forever.
	awaited, err := unlisted()
	if err != nil || len(awaited) == 0 {
		return err
	}
	return p.awaitReads(ctx, func() (bool, error) {
		remaining, listErr := unlisted()
		awaited = slices.DeleteFunc(awaited, func(path string) bool {
			return !slices.Contains(remaining, path)
		})
		return len(awaited) == 0, listErr
	})
}

// retryDeletions deletes the obsolete tables that Pebble failed to delete.
func (p *pruner) retryDeletions(g *generation) error {
	for path := range g.monitor.undeleted.Range {
		err := p.db.opts.FS.Remove(path.(string))
		if err != nil && !diskerr.IsAbsent(err) {
			return fmt.Errorf("failed to delete an obsolete file of the database: %w", err)
		}
		g.monitor.undeleted.Delete(path)
	}
	return nil
}

// awaitReads waits until ended reports that no read keeps removed revisions on disk.
func (p *pruner) awaitReads(ctx context.Context, ended func() (bool, error)) error {
	checks := 0
	err := p.await(ctx, func() (bool, error) {
		done, checkErr := ended()
		if done || checkErr != nil {
			return done, checkErr
		}
		if p.db.opts.Deterministic { // no other goroutine could end the read
			return false, ErrReadsOpen
		}
		checks++
		if checks == quietReadChecks {
			p.db.opts.Logger.Info("defragmentation is waiting for a snapshot download or another " +
				"long read to end")
		}
		return false, nil
	}, readCheckInterval)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", err, ErrReadsOpen)
	}
	return err
}
