package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// NewSuffix is that of the name under which Replace writes a file first, where a crash
// may leave something.
const NewSuffix = ".new"

// Replace puts what w writes in the place of a file, or makes it: whoever opens it finds
// the one or the other, whole.
func Replace(fs vfs.FS, path string, w io.WriterTo) error {
	aside := path + NewSuffix
	f, err := fs.Create(aside, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("write %s: %w", aside, err)
	}
	_, err = w.WriteTo(f)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", aside, err)
	}
	return Rename(fs, aside, path)
}

// Rename puts a file that is synced in the place of another one in the same directory.
func Rename(fs vfs.FS, from, to string) error {
	if err := fs.Rename(from, to); err != nil {
		return fmt.Errorf("rename %s to %s: %w", from, to, err)
	}
	return SyncDir(fs, fs.PathDir(to))
}

// MakeDir makes a directory for this user alone, and those above it that are missing, so
// that all of them survive a power cut.
func MakeDir(fs vfs.FS, path string) error {
	clean := fs.PathJoin(path) // else what is above "a/" is "a"
	above := fs.PathDir(clean)
	_, err := fs.Stat(path)
	wasThere := err == nil
	if !wasThere && above != clean {
		if _, err := fs.Stat(above); errors.Is(err, os.ErrNotExist) {
			if err := MakeDir(fs, above); err != nil {
				return err
			}
		}
	}
	if err := fs.MkdirAll(path, 0o700); err != nil {
		return err
	}
	// Who made one that was there may have ended before this sync. But it may also be a
	// mount in a directory that cannot be read, or on a file system that knows no syncs.
	err = SyncDir(fs, above)
	if wasThere && (errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.EINVAL) ||
		errors.Is(err, syscall.EROFS)) {
		return nil
	}
	return err
}

// SyncDir keeps what was created, renamed or removed in a directory, "" for the
// working one.
func SyncDir(fs vfs.FS, path string) error {
	path = cmp.Or(path, ".")
	d, err := fs.OpenDir(path)
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return nil
}
