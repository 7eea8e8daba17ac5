package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// A compaction of the history only deletes records. A file compaction, which Pebble runs, rewrites
// the SSTables without them, and so frees their space.

// compactPrunedFiles runs a file compaction on the records up to the compaction revision.
func (p *pruner) compactPrunedFiles(ctx context.Context, g *generation) error {
	revision := g.state.CompactRevision()
	if revision <= 0 {
		return nil
	}
	from, to := mvcc.RecordsUpTo(revision)
	// A file compaction deletes its input only when it ends, so a large one might never fit.
	var denial error
	for _, end := range p.pieceEnds(g, from, to) {
		err := p.compactFiles(ctx, g, from, end)
		if disk.IsInsufficient(err) {
			denial = err // a later piece may have more to free
		} else if err != nil {
			return err
		}
		from = end
	}
	return denial
}

// pieceShare is the part of the free space that the tables of one file compaction may take.
const pieceShare = 3

// pieceEnds splits [from, to) into ranges whose file compactions fit on the disk.
func (p *pruner) pieceEnds(g *generation, from, to []byte) (ends [][]byte) {
	usage, diskErr := disk.Usage(p.db.opts.FS, p.db.opts.Dir)
	levels, err := pebbledb.Unwrap(g.db).SSTables(pebble.WithKeyRangeFilter(from, to))
	if diskErr != nil || err != nil {
		return [][]byte{to}
	}
	sstables := slices.Concat(levels...)
	slices.SortFunc(sstables, func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
	})
	var pieceBytes uint64
	for _, t := range sstables {
		start := t.Smallest.UserKey
		isInside := bytes.Compare(from, start) < 0 && bytes.Compare(start, to) < 0
		if isInside && pieceBytes > 0 && pieceBytes+t.Size > usage.AvailBytes/pieceShare {
			ends = append(ends, start)
			from, pieceBytes = start, 0
		}
		pieceBytes += t.Size
	}
	return append(ends, to)
}

// FreeSpace removes the compacted revisions without the usual pauses, and then frees their disk
// space. Unless thorough is set, it leaves an amount that is not worth rewriting the tables for.
// Unlike Reclaim, it waits for no read.
func (p *pruner) FreeSpace(ctx context.Context, thorough bool) error {
	g, err := p.db.acquireOpen()
	if err != nil {
		return err
	}
	defer p.db.release(g)
	compacted := g.state.CompactRevision()
	if compacted <= g.freedRevision.Load() {
		return nil
	}
	// If pruning lacks the space for the key index, the records that it has deleted can provide it.
	pruneErr := p.AwaitPruning(ctx)
	if pruneErr != nil && !disk.IsInsufficient(pruneErr) {
		return pruneErr
	}
	if !thorough && !g.wastesSpace() {
		return pruneErr
	}
	g.monitor.pacer.addWaiters(1)
	defer g.monitor.pacer.addWaiters(-1)
	if err := cmp.Or(p.compactPrunedFiles(ctx, g), pruneErr); err != nil {
		return err
	}
	g.freedRevision.Store(compacted)
	return nil
}

// compactFiles runs a file compaction on a range of Pebble keys. The caller holds a reference to g.
// If ctx ends, compactFiles returns, but the compaction continues.
func (p *pruner) compactFiles(ctx context.Context, g *generation, from, to []byte) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	result, err := p.startFileCompaction(g, from, to)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case compactErr := <-result:
		if errors.Is(compactErr, context.Canceled) {
			return ErrClosed // only Close cancels the compaction
		}
		if compactErr != nil {
			return fmt.Errorf("failed to reclaim the space of compacted revisions: %w", compactErr)
		}
		return nil
	}
}

// startFileCompaction returns the channel that receives the result of the compaction. Close
// cancels the compaction, which could otherwise take minutes.
func (p *pruner) startFileCompaction(g *generation, from, to []byte) (<-chan error, error) {
	// The goroutines are added under the lock, so that none is added after Close has begun to wait.
	p.db.mu.RLock()
	defer p.db.mu.RUnlock()
	if p.db.closed {
		return nil, ErrClosed
	}
	untilClose, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	g.refs.Add(1) // the compaction may outlast the caller's reference
	p.db.running.Go(func() {
		defer cancel() // ends the goroutine below
		err := g.db.Compact(untilClose, from, to)
		p.db.release(g)
		result <- err
	})
	p.db.running.Go(func() {
		select {
		case <-p.db.stop:
			cancel()
		case <-untilClose.Done(): // the compaction has ended
		}
	})
	return result, nil
}

// reclaimWaste frees the space of pruned revisions if writes have not done so, or if a call of
// Reclaim was abandoned.
func (p *pruner) reclaimWaste() {
	g, err := p.db.acquireOpen()
	if err != nil {
		return // the database is closed or has failed
	}
	defer p.db.release(g)
	wasAbandoned := p.reclaimAbandoned.Swap(false)
	if !wasAbandoned && !g.wastesSpace() {
		return
	}
	compactErr := p.compactPrunedFiles(context.Background(), g)
	if compactErr != nil && !p.db.isClosed() {
		p.db.opts.Logger.Warn("failed to reclaim disk space", "error", compactErr)
	}
}

// A file compaction rewrites whole tables, so the waste must exceed 1/wasteShare of the logical
// size, plus minWasteBytes.
const (
	wasteShare    = 4
	minWasteBytes = 1 << 20
)

// wastesSpace reports whether the tables are so much larger than the readable revisions that a
// file compaction pays off.
func (g *generation) wastesSpace() bool {
	logicalBytes := g.state.LogicalBytes()
	tableBytes := pebbledb.Unwrap(g.db).Metrics().Total().TablesSize
	return tableBytes > logicalBytes+logicalBytes/wasteShare+minWasteBytes
}
