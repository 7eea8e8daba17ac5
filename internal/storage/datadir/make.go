package datadir

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
)

// tempSuffix is appended to the name of a directory while it is being filled.
const tempSuffix = ".import"

// CheckNew returns an error that wraps ErrExists if Make would reject the directory.
func CheckNew(fs vfs.FS, path string) error {
	d := flat(fs, path)
	if _, err := fs.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("data directory %s: %w", path, err)
	}
	if _, err := fs.Stat(d.join(identityFile)); err == nil ||
		d.checkEmpty(d.unfinished()...) != nil {
		return fmt.Errorf("data directory %s: %w and is not empty: specify another directory "+
			"with --data-dir, or move this one away", path, ErrExists)
	}
	return nil
}

// CheckNoImport returns an error if a call of Make for a directory that did not exist is running or
// was interrupted. A new cluster at path would then serve none of the expected data. Open detects
// the same for a directory that existed.
func CheckNoImport(fs vfs.FS, path string) error {
	temp := flat(fs, fs.PathJoin(path)+tempSuffix)
	// A confined member may have no access to its parent directory.
	if _, err := fs.Stat(temp.path); isAbsent(err) || errors.Is(err, os.ErrPermission) {
		return nil
	}
	if _, err := fs.Stat(temp.join(lockFile)); isAbsent(err) { // the first file that Make creates
		return nil
	} else if err != nil { // as after a restore by another user
		return fmt.Errorf("data directory %s: %w: failed to check for an unfinished restore or "+
			"import: %w: run it again, or move %s away to bootstrap an empty cluster",
			path, ErrForeign, err, temp.path)
	}
	if id, _ := temp.Read(); id.Disk != "" { // another member's data directory
		return nil
	}
	return fmt.Errorf("data directory %s: %w: a restore or import into it has not completed: run "+
		"it again, or move %s away to bootstrap an empty cluster", path, ErrForeign, temp.path)
}

// isAbsent reports whether an error of Stat proves that the file does not exist.
func isAbsent(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) ||
		errors.Is(err, syscall.ENAMETOOLONG)
}

// unfinished returns the names that an interrupted import may have left in the directory, or nil if
// no import was interrupted.
func (d *Dir) unfinished() []string {
	if _, err := d.fs.Stat(d.join(unfinishedDir)); err != nil {
		return nil
	}
	return []string{unfinishedDir, logDir, stateDir}
}

// Make creates a data directory at path and calls fill to populate it. The directory must be empty
// or not exist. The result appears atomically and is durable. The remains of an interrupted call
// are replaced by the next one.
func Make(fs vfs.FS, path string, fill func(*Dir) error) error {
	path = fs.PathJoin(path) // strip a trailing slash, so that the temporary directory is a sibling
	if err := CheckNew(fs, path); err != nil {
		return err
	}
	if _, err := fs.Stat(path); err == nil {
		return fillEmpty(fs, path, fill)
	}
	temp := path + tempSuffix
	d, err := flat(fs, temp).open()
	if err != nil {
		return err
	}
	// Only a member that has started has a disk ID.
	if id, err := d.Read(); id.Disk != "" || err != nil && !errors.Is(err, os.ErrNotExist) {
		return errors.Join(fmt.Errorf("temporary directory %s: %w and contains a member's "+
			"data: move it away, or use another --data-dir", temp, ErrExists), d.Close())
	}
	err = d.Reset()
	if err == nil {
		err = fill(d)
	}
	if err != nil {
		return errors.Join(err, d.Close(), fs.RemoveAll(temp))
	}
	// Hold the lock during the rename, because a concurrent call would reset the directory.
	// Windows, however, cannot rename a directory that contains an open file.
	if runtime.GOOS == "windows" {
		err = d.Close()
	} else {
		defer d.Close()
	}
	if err == nil {
		err = fs.Rename(temp, path)
	}
	if err != nil {
		return fmt.Errorf("failed to finalize the data directory: %w", err)
	}
	return durable.SyncDir(fs, fs.PathDir(path))
}

// fillEmpty implements Make for an existing directory, which may have to be preserved because it is
// a mount point or has a particular owner. The identity is written to a temporary subdirectory and
// moved into place last.
func fillEmpty(fs vfs.FS, path string, fill func(*Dir) error) error {
	d := flat(fs, path)
	d, err := d.open(d.unfinished()...)
	if err != nil {
		return err
	}
	temp := flat(fs, d.join(unfinishedDir))
	temp.log, temp.state = d.LogPath(), d.StatePath()
	err = fs.MkdirAll(temp.path, 0o700)
	if err == nil {
		err = durable.SyncDir(fs, path)
	}
	if err == nil {
		err = temp.Reset()
	}
	if err == nil {
		err = fill(temp)
	}
	if err != nil {
		return errors.Join(err, temp.Reset(), fs.RemoveAll(temp.path), d.Close())
	}
	chownToDirOwner(fs, path)
	return errors.Join(d.complete(temp), d.Close())
}

// complete moves the identity from the temporary directory into d.
func (d *Dir) complete(temp *Dir) error {
	if err := d.fs.Rename(temp.join(identityFile), d.join(identityFile)); err != nil {
		return fmt.Errorf("failed to finalize the data directory: %w", err)
	}
	return errors.Join(d.fs.RemoveAll(temp.path), durable.SyncDir(d.fs, d.path))
}
