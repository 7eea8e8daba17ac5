//go:build !unix

package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// lockExclusive opens the file at path for exclusive use.
func lockExclusive(path string) (io.Closer, error) {
	lock, err := vfs.Default.Lock(path)
	if err != nil && !errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("%w: %w", disk.ErrLocked, err)
	}
	return lock, err
}

// lockShared takes an exclusive lock, because shared locks are not available here.
func lockShared(path string) (io.Closer, error) {
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}
	return lockExclusive(path)
}

// lockWithoutFile returns nil, because directories cannot be locked here.
func lockWithoutFile(string) (io.Closer, error) { return nil, nil }
