package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/osfile"
)

// NewSuffix is the suffix of the temporary file that Replace writes. A crash can leave that file
// behind.
const NewSuffix = ".new"

// Replace atomically and durably creates or replaces a file with the output of w.
func Replace(fs vfs.FS, path string, w io.WriterTo) error {
	temp := path + NewSuffix
	f, err := fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("write %s: %w", temp, err)
	}
	_, err = w.WriteTo(f)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		_ = fs.Remove(temp) // it may have filled the disk; otherwise the next call replaces it
		return fmt.Errorf("write %s: %w", temp, err)
	}
	return Rename(fs, temp, path)
}

// Rename renames a synced file within its directory and syncs the directory.
func Rename(fs vfs.FS, from, to string) error {
	if err := fs.Rename(from, to); err != nil {
		return fmt.Errorf("rename %s to %s: %w", from, to, err)
	}
	return SyncDir(fs, fs.PathDir(to))
}

// Exists reports whether a file or directory exists. I/O errors are returned rather than reported
// as false, which could make the caller overwrite existing data.
func Exists(fs vfs.FS, path string) (bool, error) {
	_, err := fs.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// MakeDir creates a directory and any missing parents with mode 0700, and syncs them so that they
// survive a power loss.
func MakeDir(fs vfs.FS, path string) error {
	clean := fs.PathJoin(path) // otherwise the parent of "a/" would be "a"
	// After a failed Stat, MkdirAll reports the error or finds the directory.
	if info, err := fs.Stat(path); err == nil && info.IsDir() {
		return SyncAbove(fs, clean)
	}
	above := fs.PathDir(clean)
	if above != clean {
		if err := MakeDir(fs, above); err != nil {
			return err
		}
	}
	if err := fs.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return SyncDir(fs, above)
}

// SyncAbove makes an existing directory durable by syncing each parent that path names. The process
// that created them may not have synced them.
func SyncAbove(fs vfs.FS, path string) error {
	return osfile.SyncAbove(fs.PathJoin(path), fs.PathDir, func(dir string) error {
		return SyncDir(fs, dir)
	})
}

// SyncDir makes the creations, renames and removals in a directory durable. An empty path means the
// working directory.
func SyncDir(fs vfs.FS, path string) error {
	path = cmp.Or(path, ".")
	d, err := fs.OpenDir(path)
	if err != nil {
		return fmt.Errorf("failed to sync directory %s: %w", path, err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("failed to sync directory %s: %w", path, err)
	}
	return nil
}
