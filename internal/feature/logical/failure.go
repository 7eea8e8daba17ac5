package logical

import (
	"context"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// An ordinary member exits if its database fails, and a supervisor starts it again. This file does
// the equivalent for a member that shares its process.

// unlessFatal calls f, and reports false without waiting for it once fatal is canceled.
func unlessFatal(fatal context.Context, f func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return fatal.Err() == nil
	case <-fatal.Done():
		return false
	}
}

// confineFailure sets store.Options.Fatal so that a failure of the database cancels the returned
// context instead of ending the process. The failing goroutine blocks forever, because Pebble must
// not continue.
func confineFailure(cfg *member.Config) context.Context {
	fatal, fail := context.WithCancelCause(context.Background())
	cfg.Store.Fatal = func(err error) {
		fail(err)
		select {}
	}
	return fatal
}

// outlastFullDisk follows confineFailure. A goroutine of the database that finds the disk full
// blocks only until there is space again, so that the member can be closed and then reopened. The
// returned context is canceled at once, and also with fatal.
func (r *runner) outlastFullDisk(fatal context.Context, cfg *member.Config) context.Context {
	stalled, stall := context.WithCancelCause(fatal)
	abandon := cfg.Store.Fatal
	await := func(err error) {
		if !diskerr.IsFull(err) {
			abandon(err)
		}
		for stall(err); ; {
			r.record(r.entry.Load(), fmt.Errorf("waiting for free disk space: %w", err))
			// The runner waits for the member, and must not miss an erasure that frees space.
			e := r.entry.Load()
			needed := e.live() || e.isKept() && time.Now().Before(e.KeepUntil)
			if !wait.For(r.ctx, spaceInterval) || !needed {
				abandon(err)
			}
			usage, unknown := disk.Usage(r.files.fs, r.files.dir)
			if unknown != nil || usage.AvailBytes >= memberDiskBytes {
				return
			}
		}
	}
	cfg.Store.Fatal = await
	cfg.StoreFS = func(fs vfs.FS) vfs.FS {
		return disk.AwaitingSpace(fs, func(err error) bool {
			await(err)
			return true
		})
	}
	return stalled
}

// spaceInterval is the time between two checks of a full disk.
const spaceInterval = 500 * time.Millisecond
