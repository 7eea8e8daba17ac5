package disk_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

type sizedFS struct {
	vfs.FS
	usage vfs.DiskUsage
	err   error
}

func (fs sizedFS) GetDiskUsage(string) (vfs.DiskUsage, error) { return fs.usage, fs.err }

func TestUnknownSpaceIsNotAFullDisk(t *testing.T) {
	for fs, known := range map[sizedFS]bool{
		{usage: vfs.DiskUsage{TotalBytes: 100}}: true, // full
		{usage: vfs.DiskUsage{}}:                false,
		{err: syscall.EIO}:                      false,
	} {
		if _, err := disk.Usage(fs, "dir"); (err == nil) != known {
			t.Errorf("%+v: got %v", fs, err)
		}
		// Pebble reports any other error as a background failure, which stops a member of host.
		_, err := disk.ForPebble(fs).GetDiskUsage("dir")
		if errors.Is(err, vfs.ErrUnsupported) == known {
			t.Errorf("%+v: Pebble gets %v", fs, err)
		}
	}
}
