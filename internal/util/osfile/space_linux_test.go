package osfile

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyRootOnExt4CanWriteReservedBlocks(t *testing.T) {
	// The numbers are those of a disk that df shows as 100% full.
	usage := Usage{TotalBytes: 10 << 30, UsedBytes: 9 << 30}
	for _, dir := range []string{t.TempDir(), ".", "/proc"} {
		var stat unix.Statfs_t
		if err := unix.Statfs(dir, &stat); err != nil {
			t.Fatal(err)
		}
		want := uint64(0)
		if stat.Type == unix.EXT4_SUPER_MAGIC && isHostRoot() && isReservedForRoot(dir) {
			want = 1<<30 - ext4OwnBlocks*uint64(stat.Frsize)
		}
		if got := PrivilegedFreeBytes(dir, usage); got != want {
			t.Errorf("%s: got %d bytes, want %d", dir, got, want)
		}
	}
}

func TestReserveOwner(t *testing.T) {
	const mounts = "20 1 254:0 / / rw - ext4 /dev/vda rw,discard,resuid=65534,resgid=65534\n" +
		"21 20 7:1 / /resuid=5 rw shared:2 - ext4 /dev/loop1 rw\n"
	for device, want := range map[string]string{"254:0": "65534", "7:1": "0", "7:10": ""} {
		if got := reserveOwner(mounts, device); got != want {
			t.Errorf("the reserve of %s belongs to %q, want %q", device, got, want)
		}
	}
}
