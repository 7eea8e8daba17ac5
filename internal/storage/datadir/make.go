package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// tempSuffix is appended to the name of a directory while it is being filled.
const tempSuffix = ".import"

// SharesFile holds the ledger of package shares. It starts with a dot, so that every release
// ignores it in a data directory.
const SharesFile = ".kubernetes-shares"

// PlansDir holds the console's unfinished undos. It starts with a dot, like SharesFile.
const PlansDir = ".undo-plans"

// Declined wraps an error with which the fill function of Make reports that no data is expected
// after all. Make then leaves no marker, unless an earlier call did.
type Declined struct{ Err error }

func (d Declined) Error() string { return d.Err.Error() }
func (d Declined) Unwrap() error { return d.Err }

// CheckNew returns an error that wraps ErrExists if Make would reject the directory.
func CheckNew(fs vfs.FS, path string) error {
	d := flat(fs, path)
	if _, err := fs.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("data directory %s: %w", path, err)
	}
	hasIdentity, err1 := exists(fs, d.join(identityFile))
	unfinished, err2 := d.unfinished()
	notEmpty := d.checkEmpty(unfinished...)
	if err := errors.Join(err1, err2, notEmpty); diskerr.IsTemporary(err) {
		return fmt.Errorf("data directory %s: %w", path, cmp.Or(err1, err2, notEmpty))
	}
	if hasIdentity || notEmpty != nil {
		remedy := "specify another directory with --data-dir, or move this one away"
		setAside := "stop the member and run \"kvorum set-aside " + textutil.ShellWord(path) + "\""
		if d.hasClusters() {
			remedy = setAside + ", which keeps its logical clusters, and move away any files " +
				"that are not Kvorum's"
		} else if Started(disk.Rereading(fs), path) {
			remedy = setAside + ", or specify another directory with --data-dir"
		}
		return fmt.Errorf("data directory %s: %w and is not empty: %s", path, ErrExists, remedy)
	}
	return nil
}

// CheckNoImport returns an error if a call of Make for a directory that did not exist is running or
// was interrupted. A new cluster at path would then serve none of the expected data. Open detects
// the same for a directory that existed.
func CheckNoImport(fs vfs.FS, path string) error {
	temp := flat(fs, fs.PathJoin(path)+tempSuffix)
	// A confined member may have no access to its parent directory.
	found, err := exists(fs, temp.path)
	if errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENAMETOOLONG) {
		return nil
	}
	if found {
		found, err = exists(fs, temp.join(lockFile)) // the first file that Make creates
	}
	var id Identity
	if found {
		var readErr error
		id, readErr = temp.Read()
		if diskerr.IsTemporary(readErr) {
			err = readErr
		}
	}
	switch {
	case diskerr.IsTemporary(err):
		return fmt.Errorf("failed to check for an unfinished restore or import: %w", err)
	case err != nil: // as after a restore by another user
		return fmt.Errorf("data directory %s: %w: failed to check for an unfinished restore or "+
			"import: %w: run it again, or move %s away to bootstrap an empty cluster",
			path, ErrForeign, err, temp.path)
	case !found, id.Disk != "": // the latter is another member's data directory
		return nil
	}
	return fmt.Errorf("data directory %s: %w: a restore or import into it has not completed: run "+
		"it again, or move %s away to bootstrap an empty cluster", path, ErrForeign, temp.path)
}

// unfinished returns the names that an interrupted import may have left in the directory, or nil if
// no import was interrupted.
func (d *Dir) unfinished() ([]string, error) {
	if interrupted, err := exists(d.fs, d.join(unfinishedDir)); !interrupted {
		return nil, err
	}
	return []string{unfinishedDir, logDir, stateDir}, nil
}

// Make creates a data directory at path and calls fill to populate it. The directory must be empty
// or not exist. The result appears atomically and is durable.
//
// A call that fails or is interrupted leaves a marker, so that no member bootstraps an empty
// cluster in place of the expected data. The next call replaces it.
func Make(fs vfs.FS, path string, fill func(*Dir) error) error {
	path = fs.PathJoin(path) // strip a trailing slash, so that the temporary directory is a sibling
	if err := CheckNew(fs, path); err != nil {
		return err
	}
	temp := path + tempSuffix
	existed, err := exists(fs, path)
	if err != nil {
		return fmt.Errorf("data directory %s: %w", path, err)
	}
	if existed {
		return fillEmpty(fs, path, fill)
	}
	marked := !absent(fs, temp)
	d, err := flat(fs, temp).open()
	if err != nil {
		return err
	}
	if id, err := d.Read(); err != nil && !errors.Is(err, os.ErrNotExist) {
		return errors.Join(fmt.Errorf("failed to read the temporary directory %s: %w: retry, or "+
			"move it away", temp, err), d.Close())
	} else if id.Disk != "" { // only a member that has started has one
		return errors.Join(fmt.Errorf("temporary directory %s: %w and contains a member's "+
			"data: move it away, or use another --data-dir", temp, ErrExists), d.Close())
	}
	if err := d.populate(fill); err != nil {
		return errors.Join(err, d.Close(), d.unmarkIfDeclined(err, marked))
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
	return disk.SyncDir(fs, fs.PathDir(path))
}

// fillEmpty implements Make for an existing directory, which may have to be preserved because it is
// a mount point or has a particular owner. The identity is written to a temporary subdirectory and
// moved into place last.
func fillEmpty(fs vfs.FS, path string, fill func(*Dir) error) error {
	d := flat(fs, path)
	unfinished, err := d.unfinished()
	if err == nil {
		d, err = d.open(unfinished...)
	}
	if err != nil {
		return err
	}
	temp := flat(fs, d.join(unfinishedDir))
	temp.log, temp.state = d.LogPath(), d.StatePath()
	marked := !absent(fs, temp.path)
	if err = disk.MakeDir(fs, temp.path); err == nil {
		err = temp.populate(fill)
	}
	chownToDirOwner(fs, path)
	if err != nil {
		return errors.Join(err, temp.unmarkIfDeclined(err, marked), d.Close())
	}
	return errors.Join(d.complete(temp), d.Close())
}

// populate calls fill for a temporary directory. After an error, only the marker remains.
func (d *Dir) populate(fill func(*Dir) error) error {
	empty := func() error { return errors.Join(d.Reset(), d.fs.RemoveAll(d.join(ClustersDir))) }
	err := errors.Join(empty(), d.Write(Identity{})) // a directory without files counts as empty
	if err == nil {
		err = fill(d)
	}
	if err != nil {
		return errors.Join(err, empty())
	}
	return nil
}

func (d *Dir) unmarkIfDeclined(err error, markedBefore bool) error {
	if markedBefore || !errors.As(err, new(Declined)) {
		return nil
	}
	return d.fs.RemoveAll(d.path)
}

// ClustersPath returns the directory of the logical clusters. During Make, that is a temporary one
// unless the data directory already has it.
func (d *Dir) ClustersPath() string {
	existing := d.fs.PathJoin(d.fs.PathDir(d.path), ClustersDir)
	if d.fs.PathBase(d.path) == unfinishedDir && !absent(d.fs, existing) {
		return existing
	}
	return d.fs.PathJoin(d.path, ClustersDir)
}

// complete moves the logical clusters and the identity from the temporary directory into d.
func (d *Dir) complete(temp *Dir) error {
	// The member would count all differences from the previous store's ledger as growth.
	if err := d.fs.RemoveAll(d.join(SharesFile)); err != nil {
		return fmt.Errorf("failed to finalize the data directory: %w", err)
	}
	if clusters := temp.join(ClustersDir); !absent(d.fs, clusters) {
		if err := disk.Rename(d.fs, clusters, d.join(ClustersDir)); err != nil {
			return fmt.Errorf("failed to finalize the data directory: %w", err)
		}
	}
	if err := d.fs.Rename(temp.join(identityFile), d.join(identityFile)); err != nil {
		return fmt.Errorf("failed to finalize the data directory: %w", err)
	}
	return errors.Join(d.fs.RemoveAll(temp.path), disk.SyncDir(d.fs, d.path))
}
