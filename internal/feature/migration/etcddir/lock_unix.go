//go:build unix

package etcddir

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/util/filelock"
)

// lockDatabase takes a shared flock on the database. It conflicts with etcd's exclusive lock, so it
// prevents etcd from starting without changing anything.
func lockDatabase(path string) (io.Closer, error) {
	return lockAs(path, os.O_RDONLY, filelock.Flock)
}

// lockSegment takes the exclusive lock that etcd holds on the WAL files that it uses.
func lockSegment(path string) (io.Closer, error) {
	return lockAs(path, os.O_RDWR, filelock.OFD, filelock.Flock)
}

func lockAs(path string, flags int, methods ...filelock.Method) (io.Closer, error) {
	lock, err := filelock.Open(path, flags, methods...)
	if errors.Is(err, filelock.ErrHeld) {
		return nil, fmt.Errorf("failed to lock %s: %w", path, ErrInUse)
	}
	return lock, err
}
