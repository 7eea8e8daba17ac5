package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/raft/scratch"
	"github.com/kvorum/kvorum/internal/storage/historyindex"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	// walkDir is the temporary directory of Walk. Older releases ignore a name with a leading dot.
	walkDir = ".archive-read"
	// walkIndexBytes limits the index of that store. The rest of the index is on its disk.
	walkIndexBytes = 32 << 20
	// catchUpTimeout is how long Walk waits for an archive that lacks the last compacted revisions.
	catchUpTimeout  = 5 * time.Second
	catchUpInterval = 50 * time.Millisecond
	// indexingTime is how long after a compaction Walk expects that its index may still grow.
	indexingTime = 10 * time.Minute
	// maxOvertaken is the number of compactions during one Walk after which it turns to a replay,
	// which they do not affect.
	maxOvertaken = 32
	// indexReadsPerClient keeps one user from taking the memory of the others on its host.
	indexReadsPerClient = 4
)

// Walk implements keys.Archive. It visits the archive's index, and replays the archive if the
// visitor needs more than that has.
func (a *Archiver) Walk(ctx context.Context, w keys.Walk) error {
	if a.member.Rehearsal() {
		return fmt.Errorf("%w, which a rehearsal does not use", archive.ErrNoSuchState)
	}
	err := a.visitIndex(ctx, w)
	if !needsReplay(err) || ctx.Err() != nil {
		return err
	}
	a.log.Info("replaying the archive for a read of the past", "client", w.Client, "reason", err)
	return a.replay(ctx, w)
}

var errNotIndexed = fmt.Errorf("%w: it starts after the requested moment", historyindex.ErrUnusable)

func needsReplay(err error) bool {
	return errors.Is(err, historyindex.ErrUnusable) || errors.Is(err, historyindex.ErrOvertaken)
}

// visitIndex visits the index, and waits for it while the last compaction is being added.
func (a *Archiver) visitIndex(ctx context.Context, w keys.Walk) error {
	release, err := a.indexReads.acquire(ctx, w.Client)
	if err != nil {
		return err
	}
	defer release()
	memory, err := budget.FromContext(ctx).BeginStream(ctx, a.cfg.Index.ReaderBytes())
	if err != nil {
		return err
	}
	defer memory.End()
	// That includes the reads of the store. If those waited for memory too, they could deadlock.
	ctx = budget.NewContext(ctx, nil)
	objects, grewAt := 0, time.Now()
	for overtaken := 0; ; {
		c, err := a.awaitCompacted(ctx)
		if err != nil {
			return err
		}
		h, compacted := c.Last(), a.member.Store.CompactRevision()
		// Before a restore, another cluster may have been running, whose changes the store lacks.
		base, _ := h.From()
		if h != c.Histories[0] && !w.From.Time.IsZero() && w.From.Time.Before(base.Time) {
			return errNotIndexed
		}
		if err = a.visitIndexOf(ctx, h, w); !needsReplay(err) {
			return err
		}
		if len(h.Index) != objects {
			objects, grewAt = len(h.Index), time.Now()
		}
		last := a.compactedAt.Load()
		isPending := last != nil && time.Since(*last) < indexingTime &&
			time.Since(grewAt) < catchUpTimeout && !historyindex.IsComplete(h, compacted)
		switch {
		case a.member.Store.CompactRevision() != compacted:
			overtaken++
			if overtaken == maxOvertaken {
				return err
			}
		case !isPending:
			return err
		case !wait.For(ctx, catchUpInterval):
			return context.Cause(ctx)
		}
	}
}

// visitIndexOf is one attempt of visitIndex.
func (a *Archiver) visitIndexOf(ctx context.Context, h *archive.History, w keys.Walk) error {
	reader, err := historyindex.Open(ctx, historyindex.Source{
		Store: a.member.Store, Archive: a.cfg.Archive.Store, History: h, Limits: a.cfg.Index,
	}, w.Keys)
	if err != nil {
		return err
	}
	base, _ := h.From()
	done, err := w.Visit(ctx, keys.Step{IsIndex: true, Step: restore.Step{
		Store: reader, Base: base, Revision: reader.Revision(),
		// The step has all later changes, so a time is resolved without the marks, as in the store.
		MarkedAt: func(time.Time) (int64, error) { return 0, nil },
	}})
	if errors.Is(err, store.ErrCompacted) || (err == nil && !done) {
		return errNotIndexed
	}
	return err
}

// replay walks the archive in a temporary store. It runs one replay at a time, and stops it before
// the member's disk or memory runs out.
func (a *Archiver) replay(ctx context.Context, w keys.Walk) error {
	// Each client has one request in the queue of replays, so the clients take turns.
	release, err := a.replays.acquire(ctx, w.Client)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	select {
	case a.replaying <- struct{}{}:
		defer func() { <-a.replaying }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if _, err := a.awaitCompacted(ctx); err != nil { // the archive may have changed meanwhile
		return err
	}
	defer restore.WatchMemory(a.member.Admission.IsShortOfMemory, cancel)()
	opts := a.cfg.Scratch
	opts.Dir = opts.FS.PathJoin(opts.FS.PathDir(opts.Dir), walkDir)
	opts.Logger = slog.New(slog.DiscardHandler) // its old compactions would pass for the member's
	opts.IndexBytes = lowerLimit(opts.IndexBytes, walkIndexBytes)
	opts.IndexBuildBytes = lowerLimit(opts.IndexBuildBytes, walkIndexBytes)
	dir := scratch.Dir{FS: opts.FS, Path: opts.Dir, Archive: a.cfg.Archive.Store}
	return dir.Use(ctx, func(ctx context.Context, fs *scratch.FS) error {
		opts.FS, opts.Fatal = fs, fs.Fail
		return restore.Walk{
			Archive: dir.Archive, Options: opts, Progress: w.Progress, From: w.From,
			Visit: func(step restore.Step) (bool, error) {
				// After a disk failure, the store has silently lost writes.
				if err := context.Cause(ctx); err != nil {
					return false, err
				}
				return w.Visit(ctx, keys.Step{Step: step, IsAwaited: a.replays.hasSeveralClients})
			},
		}.Run(ctx)
	})
}

// lowerLimit returns the lower of two limits, of which the first can be 0 for none.
func lowerLimit(limit, other int64) int64 {
	if limit == 0 {
		return other
	}
	return min(limit, other)
}

// awaitCompacted waits briefly until the archive has all revisions that the member has compacted.
// It fails if the archive is that of another cluster, whose keys the callers must not see.
func (a *Archiver) awaitCompacted(ctx context.Context) (*archive.Catalog, error) {
	compacted := a.member.Store.CompactRevision()
	for deadline := time.Now().Add(catchUpTimeout); ; {
		c, err := archive.Load(ctx, a.cfg.Archive.Store)
		if err != nil {
			return nil, err
		}
		isOwn, isLate := a.isOwn(c.Last()), time.Now().After(deadline)
		if isOwn && (isLate || int64(c.Last().Until.Label) >= compacted) {
			return c, nil
		}
		if isLate {
			return nil, fmt.Errorf("%w, to which this cluster has not written a backup: "+
				"after a restore, retry in a minute; otherwise, see \"kvorum status\"",
				archive.ErrNoSuchState)
		}
		a.FlushBriefly()
		if !wait.For(ctx, catchUpInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// isOwn reports whether this cluster has written a history, which may be nil.
func (a *Archiver) isOwn(h *archive.History) bool {
	if h == nil || h.Group != a.cfg.Archive.Group {
		return false
	}
	own := a.cfg.Archive.Signs()
	return slices.ContainsFunc(h.Signs(), func(s string) bool { return slices.Contains(own, s) })
}
