package scratch

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/archive"
)

// Dir is the directory into which Archive is restored. It exists only during Use.
type Dir struct {
	FS      vfs.FS
	Path    string
	Archive archive.Store
}

// Ready returns an error if the disk has no space for a test.
func (d Dir) Ready(ctx context.Context) error {
	_ = d.FS.RemoveAll(d.Path) // left by a crash; Use reports a failure
	_, err := d.checkSpace(ctx)
	return err
}

// Use calls test with a file system for the directory, and removes the directory afterward. A disk
// failure, or the member's need for the space, cancels the context of test, and is returned.
func (d Dir) Use(ctx context.Context, test func(context.Context, *FS) error) error {
	if err := d.FS.RemoveAll(d.Path); err != nil {
		return err
	}
	estimateBytes, err := d.checkSpace(ctx)
	if err != nil {
		return err
	}
	ctx, failed := context.WithCancelCause(ctx)
	defer failed(nil)
	fs := &FS{
		FS: d.FS, dir: d.Path, failed: failed, overflow: vfs.NewMem(), estimateBytes: estimateBytes,
	}
	stopWatching := fs.watchReserve(ctx)
	err = test(ctx, fs)
	stopWatching()
	// After a cancellation, any other error is a consequence.
	return errors.Join(cmp.Or(context.Cause(ctx), err), d.FS.RemoveAll(d.Path))
}

// checkSpace estimates the disk space of the test, and checks it. That is the base snapshot plus
// twice the log, whose changes are written once and then rewritten by compaction.
func (d Dir) checkSpace(ctx context.Context) (estimateBytes int64, err error) {
	var base, log int64
	if c, err := archive.Load(ctx, d.Archive); err == nil {
		base, log, _ = c.SizeOf(archive.Point{}) // the restore reports both errors
	}
	estimateBytes = base + 2*log
	if err := disk.CheckSpace(d.FS, d.FS.PathDir(d.Path), estimateBytes, 0); err != nil {
		return 0, fmt.Errorf("failed to start a temporary restore: %w: free up disk space", err)
	}
	return estimateBytes, nil
}
