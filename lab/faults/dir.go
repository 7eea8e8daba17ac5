package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// dirPrefix is the name prefix of a lab's directory in the temporary directory.
	dirPrefix = "kvorum-lab-"
	// lockFile is locked by the lab's process. It is removed if the data is kept.
	lockFile = "lab.lock"
)

func makeDir() (dir string, lock closer, err error) {
	if dir, err = os.MkdirTemp("", dirPrefix); err != nil {
		return "", nil, fmt.Errorf("failed to create the cluster's directory: %w", err)
	}
	if lock, err = vfs.Default.Lock(filepath.Join(dir, lockFile)); err != nil {
		return "", nil, errors.Join(err, os.RemoveAll(dir))
	}
	return dir, lock, nil
}

// RemoveStale removes the labs that killed processes left behind, and returns their directories.
func RemoveStale() (removed []string, err error) {
	dirs, err := filepath.Glob(filepath.Join(os.TempDir(), dirPrefix+"*"))
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, dir := range dirs {
		info, err := os.Lstat(filepath.Join(dir, lockFile))
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		lock, err := vfs.Default.Lock(filepath.Join(dir, lockFile))
		if err != nil {
			continue // the lab's process is still running
		}
		if err = errors.Join(unmountBelow(dir), removeFreezer(dir)); err == nil {
			err = os.RemoveAll(dir)
		}
		if err = errors.Join(err, lock.Close()); err != nil {
			errs = append(errs, err)
			continue
		}
		removed = append(removed, dir)
	}
	return removed, errors.Join(errs...)
}
