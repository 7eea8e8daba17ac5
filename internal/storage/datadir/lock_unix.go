//go:build unix

package datadir

import (
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/util/filelock"
)

// lockExclusive creates the file at path if necessary and takes a write lock on it. Both methods
// conflict with the POSIX locks that other Kvorum versions take.
func lockExclusive(path string) (io.Closer, error) {
	return filelock.Open(path, os.O_RDWR|os.O_CREATE, filelock.OFD, filelock.POSIX)
}

// lockShared takes a read lock on the file at path. It does not need write permission.
func lockShared(path string) (io.Closer, error) {
	return filelock.Open(path, os.O_RDONLY, filelock.OFD, filelock.POSIX)
}
