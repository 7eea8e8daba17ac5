package scratch

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

// fillingDisk is a large disk whose free space a test sets.
type fillingDisk struct {
	vfs.FS
	freeBytes atomic.Uint64
}

func (d *fillingDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	const totalBytes = 100 << 30
	free := d.freeBytes.Load()
	used := totalBytes - free
	return vfs.DiskUsage{AvailBytes: free, UsedBytes: used, TotalBytes: totalBytes}, nil
}

func TestIdleJobGivesWayToWrites(t *testing.T) {
	// Writes to a database of 1 GiB are slowed below 512 MiB.
	for freeBytes, wantStop := range map[uint64]bool{1 << 30: false, 600 << 20: true} {
		synctest.Test(t, func(t *testing.T) {
			empty, err := archive.OpenDirectory(t.TempDir(), false)
			if err != nil {
				t.Fatal(err)
			}
			d := &fillingDisk{FS: vfs.NewMem()}
			d.freeBytes.Store(2 << 30)
			fs := disk.BesideWrites(d, func() int64 { return 1 << 30 })
			dir := Dir{FS: fs, Path: "scratch", Archive: empty}
			err = dir.Use(t.Context(), func(ctx context.Context, _ *FS) error {
				d.freeBytes.Store(freeBytes)
				wait.For(ctx, time.Second)
				return nil
			})
			if disk.IsInsufficient(err) != wantStop {
				t.Errorf("with %d MiB free: got %v", freeBytes>>20, err)
			}
		})
	}
}
