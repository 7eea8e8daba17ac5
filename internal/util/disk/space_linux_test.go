package disk

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

func TestOnlyRootOnExt4CanWriteReservedBlocks(t *testing.T) {
	// The numbers are those of a disk that df shows as 100% full.
	usage := vfs.DiskUsage{TotalBytes: 10 << 30, UsedBytes: 9 << 30}
	for _, dir := range []string{t.TempDir(), ".", "/proc"} {
		var stat unix.Statfs_t
		if err := unix.Statfs(dir, &stat); err != nil {
			t.Fatal(err)
		}
		want := uint64(0)
		if stat.Type == unix.EXT4_SUPER_MAGIC && isHostRoot() {
			want = 1<<30 - ext4OwnBlocks*uint64(stat.Frsize)
		}
		if got := privilegedFreeBytes(dir, usage); got != want {
			t.Errorf("%s: got %d bytes, want %d", dir, got, want)
		}
	}
}
