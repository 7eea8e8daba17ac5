package backup

import (
	"context"
	"errors"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/historyindex"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// maxUnindexed limits the compactions that wait for the index.
	maxUnindexed = 64
	// indexStallTimeout is how long a compaction may wait for an archive that makes no progress.
	// Meanwhile, the member cannot free the disk space of the discarded revisions.
	indexStallTimeout  = 30 * time.Second
	indexRetryInterval = 250 * time.Millisecond
	// finishIndexTimeout limits how long a shutdown waits for the index.
	finishIndexTimeout  = time.Second
	finishIndexInterval = 5 * time.Millisecond
)

var errIndexStalled = errors.New("the archive has made no progress for 30 seconds")

// unindexed is a compaction that waits for the index.
type unindexed struct {
	*store.Discarded
	at time.Time
}

// observeCompaction is the store's observer of compactions.
func (a *Archiver) observeCompaction(keep func() *store.Discarded) {
	if a.member.Store.FeatureLevel() < level.HistoryIndex {
		return // an older release would never remove the objects
	}
	now := time.Now()
	a.compactedAt.Store(&now)
	a.mu.Lock()
	defer a.mu.Unlock()
	// The queue has space unless it is full now, because only this goroutine adds to it.
	if a.isWriting && a.unindexed != nil && len(a.unindexed) < cap(a.unindexed) {
		a.keptCompactions.Add(1)
		a.unindexed <- unindexed{keep(), now}
	}
}

// runIndexer adds the compactions to the archive's index, until ctx is done. It continues after a
// loss of leadership, because the next leader has not kept what those compactions discarded.
func (a *Archiver) runIndexer(ctx context.Context) {
	queue := make(chan unindexed, maxUnindexed)
	a.setQueue(queue)
	defer func() {
		a.setQueue(nil)
		for len(queue) > 0 {
			a.release(<-queue)
		}
	}()
	var progressAt time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-queue:
			// During an outage, the waits of the queued compactions must not add up.
			since := c.at
			if progressAt.After(since) {
				since = progressAt
			}
			err := a.index(ctx, c, indexStallTimeout-time.Since(since))
			a.release(c)
			if err == nil {
				progressAt = time.Now()
			} else if ctx.Err() == nil {
				a.log.Warn("failed to index a compaction; reads of earlier revisions will replay "+
					"the archive", "compact-revision", c.To, "error", err)
			}
		}
	}
}

func (a *Archiver) setQueue(queue chan unindexed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unindexed = queue
}

// finishIndex waits briefly for the indexer, so that a restart leaves no gap in the index.
func (a *Archiver) finishIndex() {
	ctx, cancel := context.WithTimeout(context.Background(), finishIndexTimeout)
	defer cancel()
	for a.keptCompactions.Load() > 0 && ctx.Err() == nil {
		wait.For(ctx, finishIndexInterval)
	}
}

func (a *Archiver) release(c unindexed) {
	defer a.keptCompactions.Add(-1)
	if err := c.Close(); err != nil {
		a.log.Warn("failed to release the compacted revisions", "error", err)
	}
}

// index writes the objects of one compaction. The first must be written within the timeout.
func (a *Archiver) index(ctx context.Context, c unindexed, timeout time.Duration) error {
	ctx, cancel := context.WithCancelCause(a.withMemberDir(ctx))
	defer cancel(nil)
	watchdog := time.AfterFunc(timeout, func() { cancel(errIndexStalled) })
	defer watchdog.Stop()
	for {
		hasBegun := false
		err := a.WriteIndex(ctx, func(w *archive.IndexWriter) error {
			hasBegun = true
			to := watchedSink{w, watchdog}
			return historyindex.Write(ctx, to, w.History, c.Discarded.Discarded, a.cfg.Index)
		})
		// A new leader needs a moment to claim its run. Writes matter more than cheap reads, so a
		// member that is short of space does not wait.
		if err == nil || hasBegun || a.member.Disk.IsShort() {
			return err
		}
		if !wait.For(ctx, indexRetryInterval) {
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// watchedSink postpones a watchdog with each object.
type watchedSink struct {
	historyindex.Sink
	watchdog *time.Timer
}

func (s watchedSink) Put(ctx context.Context, o archive.IndexObject, body []byte) (int64, error) {
	defer s.watchdog.Reset(indexStallTimeout)
	return s.Sink.Put(ctx, o, body)
}
