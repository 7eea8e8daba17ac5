package disk

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// sameDiskToleranceBytes is how much the free space of one disk may change between two calls.
const sameDiskToleranceBytes = 16 << 20

type memberDirKey struct{}

type memberDir struct {
	fs   vfs.FS
	path string
}

// WithMemberDir records, for CheckSharedSpace, the directory of the member that runs the jobs.
func WithMemberDir(ctx context.Context, fs vfs.FS, path string) context.Context {
	return context.WithValue(ctx, memberDirKey{}, memberDir{fs, path})
}

// CheckSharedSpace is like CheckSpace for a directory that the operator has chosen, but only if it
// shares the member's disk. On a disk of its own, a reserve would protect nothing.
func CheckSharedSpace(ctx context.Context, dir string, moreBytes, writtenBytes int64) error {
	member, ok := ctx.Value(memberDirKey{}).(memberDir)
	if !ok {
		return nil
	}
	denial := CheckSpace(member.fs, member.path, moreBytes, writtenBytes)
	if denial == nil {
		return nil
	}
	own, err1 := Usage(member.fs, member.path)
	other, err2 := Usage(member.fs, dir)
	if err1 != nil || err2 != nil || !IsSameDisk(int64(own.AvailBytes), int64(other.AvailBytes)) {
		return nil
	}
	return denial
}

// IsSameDisk reports whether two directories with this much free space probably share it. Device
// numbers would not do: subvolumes and overlays have their own, but share their space. Nor would
// the total size, which differs between the datasets of a ZFS pool.
func IsSameDisk(freeBytes, otherFreeBytes int64) bool {
	return max(freeBytes, otherFreeBytes)-min(freeBytes, otherFreeBytes) <= sameDiskToleranceBytes
}
