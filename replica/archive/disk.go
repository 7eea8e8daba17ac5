package archive

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// disk is what a Directory makes all its changes with, so that a test can cut the power
// before each. It is safe for concurrent use.
type disk interface {
	vfs.FS
	// mkdir makes one directory, and none above it: that may be a mount that is gone.
	mkdir(path string) error
	// createPrivate makes a file that no other user may read.
	createPrivate(path string) (vfs.File, error)
}

// ownDisk is that of this machine.
type ownDisk struct{ vfs.FS }

func (ownDisk) mkdir(path string) error { return os.Mkdir(path, 0o700) }

func (d ownDisk) createPrivate(path string) (vfs.File, error) {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return nil, err
	}
	return d.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
}
