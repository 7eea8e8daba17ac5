package disk

import (
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// ext4 keeps 2% of its blocks, but at most 4096, for its own metadata. Not even root may write
// those. The share here is higher, because the reported size excludes the journal and the inodes.
const (
	ext4OwnShare  = 40
	ext4OwnBlocks = 4096
)

// privilegedFreeBytes returns the free space including the blocks that ext2, ext3 and ext4 reserve
// for root, or 0 if this process cannot write them. On other file systems, such as btrfs, no user
// can write the blocks that are free but not available.
func privilegedFreeBytes(path string, usage vfs.DiskUsage) uint64 {
	freeBytes := usage.TotalBytes - usage.UsedBytes
	if freeBytes <= usage.AvailBytes || !isHostRoot() {
		return 0
	}
	var stat unix.Statfs_t
	err := unix.Statfs(path, &stat)
	if err != nil || stat.Type != unix.EXT4_SUPER_MAGIC {
		return 0
	}
	ownBytes := min(usage.TotalBytes/ext4OwnShare, ext4OwnBlocks*uint64(stat.Frsize))
	return freeBytes - min(ownBytes, freeBytes)
}

// isHostRoot is false for the root of a user namespace, such as that of a rootless container.
var isHostRoot = sync.OnceValue(func() bool {
	users, err := os.ReadFile("/proc/self/uid_map")
	mapsAllUsers := slices.Equal(strings.Fields(string(users)), []string{"0", "0", "4294967295"})
	return os.Geteuid() == 0 && err == nil && mapsAllUsers
})
