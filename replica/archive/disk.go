package archive

import (
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// fileSystem is the file system through which a Directory makes all changes, so that tests can
// simulate power loss before each one. It is safe for concurrent use.
type fileSystem interface {
	vfs.FS
	// mkdir creates one directory. It does not create parents, which may belong to a lost mount.
	mkdir(path string, s sharing) error
	// createPrivate creates a file that only the archive's users can read; see sharing. It fails if
	// the file exists.
	createPrivate(path string, s sharing) (vfs.File, error)
}

// osDisk is the real file system.
type osDisk struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (d osDisk) Unwrap() vfs.FS { return d.FS }

func (d osDisk) mkdir(path string, s sharing) error {
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	shareDir(path, s)
	return nil
}

// MkdirAll creates the archive directory or one of its parents, shared like the directory
// that contains it.
func (d osDisk) MkdirAll(path string, perm os.FileMode) error {
	if err := d.FS.MkdirAll(path, perm); err != nil {
		return err
	}
	shareDir(path, sharingOf(filepath.Dir(path)))
	return nil
}

func shareDir(path string, s sharing) {
	if dir, err := os.OpenFile(path, openDirFlags, 0); err == nil {
		s.apply(dir, true)
		_ = dir.Close()
	}
}

func (d osDisk) createPrivate(path string, s sharing) (vfs.File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	s.apply(f, false)
	if err := f.Close(); err != nil {
		return nil, err
	}
	return d.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
}
