package osfile

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// ext4 keeps 2% of its blocks, but at most 4096, for its own metadata. Not even root may write
// those. The share here is higher, because the reported size excludes the journal and the inodes.
const (
	ext4OwnShare  = 40
	ext4OwnBlocks = 4096
)

// PrivilegedFreeBytes returns the free space including the blocks that ext2, ext3 and ext4 reserve
// for root, or 0 if this process cannot write them. On other file systems, such as btrfs, no user
// can write the blocks that are free but not available.
func PrivilegedFreeBytes(path string, usage Usage) uint64 {
	freeBytes := usage.TotalBytes - usage.UsedBytes
	if freeBytes <= usage.AvailBytes || !isHostRoot() {
		return 0
	}
	var stat unix.Statfs_t
	err := unix.Statfs(path, &stat)
	if err != nil || stat.Type != unix.EXT4_SUPER_MAGIC || !isReservedForRoot(path) {
		return 0
	}
	ownBytes := min(usage.TotalBytes/ext4OwnShare, ext4OwnBlocks*uint64(stat.Frsize))
	return freeBytes - min(ownBytes, freeBytes)
}

// reservedForRoot caches isReservedForRoot by device, because a busy member measures its disk many
// times a second.
var reservedForRoot sync.Map

// isReservedForRoot is false if the file system of path reserves its blocks for another user, as
// cloud images do to limit a disk. It is also false if that is unknown.
func isReservedForRoot(path string) bool {
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil {
		return false
	}
	if known, ok := reservedForRoot.Load(stat.Dev); ok {
		return known.(bool)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return false
	}
	device := fmt.Sprintf("%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	isRoot := reserveOwner(string(mounts), device) == "0"
	reservedForRoot.Store(stat.Dev, isRoot)
	return isRoot
}

// reserveOwner returns the user ID that may write the reserved blocks of a device, or "" if
// mountinfo does not list the device. ext4 omits the option resuid if it is 0.
func reserveOwner(mountinfo, device string) string {
	for line := range strings.Lines(mountinfo) {
		fields := strings.Fields(line)
		if len(fields) < 3 || fields[2] != device {
			continue
		}
		for option := range strings.SplitSeq(fields[len(fields)-1], ",") {
			if owner, ok := strings.CutPrefix(option, "resuid="); ok {
				return owner
			}
		}
		return "0"
	}
	return ""
}

// isHostRoot is false for the root of a user namespace, such as that of a rootless container.
var isHostRoot = sync.OnceValue(func() bool {
	users, err := os.ReadFile("/proc/self/uid_map")
	mapsAllUsers := slices.Equal(strings.Fields(string(users)), []string{"0", "0", "4294967295"})
	return os.Geteuid() == 0 && err == nil && mapsAllUsers
})

// blockBytes returns the unit of the counts in s. Bsize can be larger, as on Docker Desktop.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Frsize) }
