package osfile

import (
	"os"

	"golang.org/x/sys/unix"
)

// startWriteback does not wait. It leaves errors to the final sync.
func startWriteback(f *os.File, offset, size int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, size, unix.SYNC_FILE_RANGE_WRITE)
}
