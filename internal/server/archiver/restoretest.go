package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// DefaultTryInterval is the default interval of restore tests.
const DefaultTryInterval = 24 * time.Hour

const (
	// retryAfterFailure is the delay after a failed restore test.
	retryAfterFailure = 10 * time.Minute
	// retryAfterUnfinished is the delay after a test without a recorded result. The test may have
	// crashed the member that ran it, and must not crash the others in quick succession.
	retryAfterUnfinished = time.Hour
	// retryAfterShortage is the delay after the end of a memory shortage that has stopped a test.
	retryAfterShortage = 5 * time.Second
	// spaceInterval is the time between checks of a disk that has no space for a test.
	spaceInterval = 30 * time.Second
)

// errMismatch is the error of a restore test whose result differs from the live data.
var errMismatch = errors.New("the restored data differs from the cluster's data")

// runRestoreTests restores the latest state to a temporary directory every TryInterval and compares
// it with the live data, until ctx is done. It runs while this member writes the archive.
func (a *Archiver) runRestoreTests(ctx context.Context) {
	if a.cfg.TryInterval < 0 || a.Wait(ctx, 1) != nil {
		return
	}
	last, err := archive.ReadTried(ctx, a.cfg.Archive.Store)
	for err != nil && ctx.Err() == nil {
		retry.For(ctx, readRetryInterval)
		last, err = archive.ReadTried(ctx, a.cfg.Archive.Store)
	}
	if last.On.IsZero() {
		a.recordUntried(ctx)
	}
	for ctx.Err() == nil {
		if a.nextTestDelay(last) <= 0 && a.awaitSpace(ctx, last) {
			last = a.testAndRepair(ctx, last)
			if ctx.Err() != nil {
				return
			}
		}
		a.recordResult(last)
		retry.For(ctx, a.nextTestDelay(last))
	}
}

// awaitSpace reports a failed test until the disk has space for one, and returns false if ctx is
// done first. The failure is not recorded in the archive, because it must end with the shortage.
func (a *Archiver) awaitSpace(ctx context.Context, last archive.Tried) bool {
	_ = a.cfg.Scratch.FS.RemoveAll(a.cfg.Scratch.Dir) // left by a crash; the test reports a failure
	for first := true; ctx.Err() == nil; first = false {
		err := a.checkRoom(ctx, archive.Point{})
		if !errors.Is(err, errNoSpace) {
			return ctx.Err() == nil
		}
		if first {
			a.log.Error("archive restore test failed", "error", err)
		}
		last.Begun, last.Problem = time.Now().UTC(), err.Error()
		a.recordResult(last)
		retry.For(ctx, min(spaceInterval, a.cfg.TryInterval))
	}
	return false
}

// readRetryInterval is the delay between attempts to read the last test result.
const readRetryInterval = 10 * time.Second

// nextTestDelay returns the time until the next restore test. The distance from the last result
// counts in both directions, so that a clock that was far ahead does not suspend the tests.
func (a *Archiver) nextTestDelay(last archive.Tried) time.Duration {
	from, step := last.On, a.cfg.TryInterval
	switch {
	case last.Begun.IsZero():
	case last.Problem != "":
		from, step = last.Begun, min(step, retryAfterFailure)
	default:
		from, step = last.Begun, min(step, retryAfterUnfinished)
	}
	return step - time.Since(from).Abs()
}

// WaitTried blocks until Status includes the result of the last restore test, or ctx is done.
func (a *Archiver) WaitTried(ctx context.Context) error {
	select {
	case <-a.known:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (a *Archiver) recordResult(last archive.Tried) {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-a.known:
	default:
		close(a.known)
	}
	if a.tried = last; !last.On.IsZero() {
		a.untried = time.Time{}
	}
}

// recordUntried records the time since which the archive has been restorable without a passed
// restore test.
func (a *Archiver) recordUntried(ctx context.Context) {
	since := time.Now()
	if m, err := archive.Oldest(ctx, a.cfg.Archive.Store); err == nil && m.Index != 0 {
		since = m.Time
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.untried = since
}

// testAndRepair runs a restore test. If the test fails because of a corrupt or missing object,
// it has the recorder write a new base snapshot, and runs the test once more. It also repeats a
// test that a memory shortage has stopped, but only once, because the test may be the cause.
func (a *Archiver) testAndRepair(ctx context.Context, last archive.Tried) archive.Tried {
	last, err := a.runTest(ctx, last)
	if errors.Is(err, restore.ErrMemory) {
		if a.recordResult(last); awaitMemory(ctx, a.cfg.ShortOfMemory) {
			last, err = a.runTest(ctx, last)
		}
	}
	if ctx.Err() != nil || !a.Repair(err) {
		return last
	}
	a.recordResult(last)
	if a.Wait(ctx, 1) == nil {
		last, _ = a.runTest(ctx, last) // the result is in last.Problem
	}
	return last
}

// awaitMemory waits until memory has not been short for retryAfterShortage. It returns false if ctx
// is done first.
func awaitMemory(ctx context.Context, isShort func() bool) bool {
	for shortAt := time.Now(); retry.For(ctx, retryAfterShortage/10); {
		if isShort() {
			shortAt = time.Now()
		} else if time.Since(shortAt) >= retryAfterShortage {
			return true
		}
	}
	return false
}

// runTest runs one restore test and records the result in the archive. It records the start first,
// so that the next leader does not immediately repeat the test.
func (a *Archiver) runTest(ctx context.Context, last archive.Tried) (archive.Tried, error) {
	if slot := a.cfg.RestoreSlot; slot != nil {
		select {
		case slot <- struct{}{}:
			defer func() { <-slot }()
		case <-ctx.Done():
			return last, context.Cause(ctx)
		}
	}
	last.Begun, last.Problem = time.Now().UTC(), ""
	err := archive.WriteTried(ctx, a.cfg.Archive.Store, last)
	if err == nil {
		var at archive.Mark
		if at, err = a.restoreAndCompare(ctx); err == nil {
			last = archive.Tried{At: at, On: time.Now().UTC()}
		}
	}
	if ctx.Err() != nil {
		return last, err
	}
	if err != nil {
		last.Problem = err.Error()
		a.log.Error("archive restore test failed", "error", err)
	}
	if err := archive.WriteTried(ctx, a.cfg.Archive.Store, last); err != nil {
		a.log.Warn("failed to record the restore test result in the archive", "error", err)
	}
	return last, err
}

// restoreAndCompare restores the latest state and compares it with the live data. Disk failures are
// returned as ordinary errors; see scratch.
func (a *Archiver) restoreAndCompare(ctx context.Context) (at archive.Mark, err error) {
	opts, disk := a.cfg.Scratch, a.cfg.Scratch.FS
	if err := disk.RemoveAll(opts.Dir); err != nil {
		return at, err
	}
	ctx, failed := context.WithCancelCause(ctx)
	defer failed(nil)
	defer restore.WatchMemory(a.cfg.ShortOfMemory, failed)()
	scratchFS := newScratch(disk, opts.Dir, failed)
	opts.FS, opts.Fatal = scratchFS, scratchFS.fail
	state := restore.NewLeanState(opts)
	defer func() {
		err = errors.Join(err, state.Close())
		if cause := context.Cause(ctx); cause != nil {
			err = cause // any other error is a consequence
		}
		err = errors.Join(err, disk.RemoveAll(opts.Dir))
	}()
	began := time.Now()
	index, want, err := a.newest(ctx)
	if err != nil {
		return at, err
	}
	restored, err := a.restore(ctx, index, state)
	if err == nil {
		err = compare(ctx, state.Store(), want)
	}
	if err != nil {
		return at, err
	}
	a.log.Info("archive restore test passed", "revision",
		state.Store().Revision(), "took", time.Since(began).String())
	return restored.At, nil
}

// restore restores the state at index. It first checks that a restore without a target would also
// find the latest state.
func (a *Archiver) restore(
	ctx context.Context, index group.Index, into archive.State,
) (*archive.Restored, error) {
	if err := archive.CheckNewest(ctx, a.cfg.Archive.Store); err != nil {
		return nil, err
	}
	p := archive.Point{Index: index}
	if err := a.checkRoom(ctx, p); err != nil {
		return nil, err
	}
	return archive.Restore(ctx, a.cfg.Archive.Store, p, into, nil)
}

// checkRoom checks that there is disk space for the base snapshot plus twice the log, whose changes
// are written once and then rewritten by compaction. The check is skipped if the file system does
// not report its free space.
func (a *Archiver) checkRoom(ctx context.Context, p archive.Point) error {
	usage, err := a.cfg.Scratch.FS.GetDiskUsage(a.cfg.Scratch.FS.PathDir(a.cfg.Scratch.Dir))
	if err != nil {
		return nil //nolint:nilerr // scratch detects a full disk
	}
	c, err := archive.Load(ctx, a.cfg.Archive.Store)
	if err != nil {
		return err
	}
	base, log, err := c.SizeOf(p)
	if err != nil {
		return err
	}
	if need := uint64(base + base/8 + 2*log + reserveBytes); usage.AvailBytes < need {
		return fmt.Errorf("%w: %d bytes are required, but %s has only %d: free up disk space",
			errNoSpace, need,
			a.cfg.Scratch.Dir, usage.AvailBytes)
	}
	return nil
}

// newest returns the last applied index and the hash of the keys at that index, after waiting for
// the entry to be archived. The hash is computed up front, because the revision may be compacted
// during a long restore.
func (a *Archiver) newest(ctx context.Context) (index group.Index, h mvcc.KeysHash, err error) {
	for {
		var revision int64
		index, revision = a.cfg.State.Applied()
		h, err = a.cfg.State.HashAt(ctx, revision, mvcc.HashRetained)
		if !errors.Is(err, mvcc.ErrCompacted) {
			break
		}
	}
	if err == nil {
		err = a.Wait(ctx, index)
	}
	return index, h, err
}

// compare checks the restored keys against the hash of the live data.
func compare(ctx context.Context, got *store.Store, want mvcc.KeysHash) error {
	have, err := got.HashAt(ctx, got.Revision(), mvcc.HashRetained)
	if err != nil {
		return err
	}
	if have.Hash != want.Hash || have.Revision != want.Revision {
		return fmt.Errorf("%w: at revision %d the hash is %x, expected %x at revision %d",
			errMismatch,
			have.Revision, have.Hash, want.Hash, want.Revision)
	}
	return nil
}
