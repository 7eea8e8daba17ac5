package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/scratch"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// retryAfterShortage is the delay after the end of a memory shortage that has stopped a test.
const retryAfterShortage = 5 * time.Second

// errMismatch is the error of a restore test whose result differs from the live data.
var errMismatch = errors.New("the restored data differs from the cluster's data")

// restoreTests returns the tests that run while this member writes the archive.
func (a *Archiver) restoreTests() archive.RestoreTests {
	dir := scratch.Dir{FS: a.cfg.Scratch.FS, Path: a.cfg.Scratch.Dir, Archive: a.cfg.Archive.Store}
	isShort := a.member.Admission.IsShortOfMemory
	return archive.RestoreTests{
		Interval: a.cfg.TryInterval, Ready: dir.Ready,
		Run: func(ctx context.Context) (at archive.Mark, err error) {
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			defer restore.WatchMemory(isShort, cancel)()
			err = dir.Use(ctx, func(ctx context.Context, fs *scratch.FS) (err error) {
				at, err = a.restoreAndCompare(ctx, fs)
				return err
			})
			return at, err
		},
		Retry: func(ctx context.Context, err error) bool {
			return errors.Is(err, restore.ErrMemory) && awaitMemory(ctx, isShort)
		},
	}
}

// awaitMemory waits until memory has not been short for retryAfterShortage. It returns false if ctx
// is done first.
func awaitMemory(ctx context.Context, isShort func() bool) bool {
	for shortAt := time.Now(); wait.For(ctx, retryAfterShortage/10); {
		if isShort() {
			shortAt = time.Now()
		} else if time.Since(shortAt) >= retryAfterShortage {
			return true
		}
	}
	return false
}

// restoreAndCompare restores the latest state and compares it with the live data.
func (a *Archiver) restoreAndCompare(ctx context.Context, fs *scratch.FS) (archive.Mark, error) {
	index, want, err := a.newest(ctx)
	if err != nil {
		return archive.Mark{}, err
	}
	opts := a.cfg.Scratch
	opts.FS, opts.Fatal = fs, fs.Fail
	state := restore.NewState(opts)
	at, err := a.Restore(ctx, index, state, nil)
	if err == nil {
		at.Label, err = uint64(want.Revision), compare(ctx, state.Store(), want)
	}
	return at, errors.Join(err, state.Close())
}

// newest returns the last applied index and the hash of the keys at that index. The hash is
// computed up front, because the revision may be compacted during a long restore.
func (a *Archiver) newest(ctx context.Context) (group.Index, mvcc.KeysHash, error) {
	for {
		index, revision := a.member.Store.Applied()
		h, err := a.member.Store.HashAt(ctx, revision, mvcc.HashRetained)
		if !errors.Is(err, mvcc.ErrCompacted) {
			return index, h, err
		}
	}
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
