package disk

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// readDirect reads with O_DIRECT. It returns EINVAL if the file system does not support that.
func readDirect(f vfs.File, b []byte, offset int64) (int, error) {
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT); err != nil {
		return 0, unix.EINVAL
	}
	n, err := f.ReadAt(b, offset)
	if n%align != 0 { // the file ends here, and ReadAt has tried to continue at an unaligned offset
		err = nil
	}
	return n, err
}
