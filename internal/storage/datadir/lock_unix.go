//go:build unix

package datadir

import (
	"errors"
	"io"
	"os"
	"syscall"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// lockExclusive creates the file at path if necessary and takes a write lock on it. Both methods
// conflict with the POSIX locks that other Kvorum versions take.
func lockExclusive(path string) (io.Closer, error) {
	return disk.OpenLocked(path, os.O_RDWR|os.O_CREATE, disk.OFD, disk.POSIX)
}

// lockShared takes a read lock on the file at path. It does not need write permission.
func lockShared(path string) (io.Closer, error) {
	return disk.OpenLocked(path, os.O_RDONLY, disk.OFD, disk.POSIX)
}

// lockWithoutFile takes an exclusive lock on a directory itself. Unlike a lock file, that needs no
// disk space, and leaves nothing behind that root might own or that etcd would find in its WAL
// directory. The result is nil if the file system cannot lock directories.
func lockWithoutFile(dir string) (io.Closer, error) {
	lock, err := disk.OpenLocked(dir, os.O_RDONLY|syscall.O_DIRECTORY, disk.Flock)
	if p, ok := errors.AsType[*os.PathError](err); ok && p.Op == "lock" &&
		!diskerr.IsTemporary(err) {
		return nil, nil
	}
	return lock, err
}
