package disk

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/osfile"
)

// Usage returns the size and the free space of the file system that holds path. After an error,
// both are unknown, and only a write can show whether the disk is full.
func Usage(fs vfs.FS, path string) (vfs.DiskUsage, error) {
	usage, err := fs.GetDiskUsage(path)
	if err != nil {
		return vfs.DiskUsage{}, err
	}
	// ramfs, tmpfs without a limit and some FUSE mounts report that 0 of 0 bytes are free.
	if usage.TotalBytes == 0 && usage.AvailBytes == 0 {
		return usage, fmt.Errorf("the file system of %s reports no size", path)
	}
	freeBytes := osfile.PrivilegedFreeBytes(path, osfile.Usage(usage))
	if freeBytes > usage.AvailBytes && vfs.Root(fs) == vfs.Default {
		usage.AvailBytes = freeBytes
	}
	return usage, nil
}
