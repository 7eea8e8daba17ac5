//go:build unix

package etcddir

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// lockDatabase takes a shared flock on the database. It conflicts with etcd's exclusive lock, so it
// prevents etcd from starting without changing anything.
func lockDatabase(path string) (io.Closer, error) {
	return lockAs(path, os.O_RDONLY, disk.Flock)
}

// lockSegment takes the exclusive lock that etcd holds on the WAL files that it uses.
func lockSegment(path string) (io.Closer, error) {
	return lockAs(path, os.O_RDWR, disk.OFD, disk.Flock)
}

func lockAs(path string, flags int, methods ...disk.LockMethod) (io.Closer, error) {
	lock, err := disk.OpenLocked(path, flags, methods...)
	if errors.Is(err, disk.ErrLocked) {
		return nil, fmt.Errorf("failed to lock %s: %w", path, ErrInUse)
	}
	return lock, err
}
