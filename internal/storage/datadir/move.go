package datadir

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// MoveIntoMember converts a directory from the flat to the nested layout, and does nothing
// if it is nested already. The identity file moves last, so the next call completes an
// interrupted conversion. The result lists the paths that stay outside of member/ because
// they are on another file system.
func (d *Dir) MoveIntoMember(id Identity) (outside []string, err error) {
	if d.Nested() {
		return nil, nil
	}
	if err := d.CheckOneIdentity(id); err != nil {
		return nil, err
	}
	home := nestedHome(d.fs, d.path)
	if err := disk.MakeDir(d.fs, home); err != nil {
		return nil, err
	}
	lock, err := lockDirectory(d.fs, home)
	if err != nil {
		return nil, lockError(home, err)
	}
	d.mixed = true
	if outside, err = d.moveContents(id, home); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to move the data into member/: %w", err),
			lock.Close())
	}
	old := d.lock
	d.home, d.lock = home, lock
	// Remove the old lock file, so that "rm -rf member" leaves none of Kvorum's files behind.
	return outside, errors.Join(old.Close(), d.fs.Remove(d.fs.PathJoin(d.path, lockFile)))
}

// CheckOneIdentity rejects a flat directory whose member/ contains a second set of Kvorum data,
// such as a restored copy.
func (d *Dir) CheckOneIdentity(id Identity) error {
	if d.Nested() {
		return nil
	}
	inner := flat(d.fs, nestedHome(d.fs, d.path))
	other, err := inner.Read()
	switch {
	case errors.Is(err, os.ErrNotExist), err == nil && other == id:
		return nil
	case err != nil:
		return fmt.Errorf("data directory %s: %w", inner.path, err)
	case other.Cluster == id.Cluster && other.Member == id.Member && id.Etcd != (Etcd{}) &&
		other.Etcd != (Etcd{}) && other.Etcd.Files == EtcdInPlace && !other.Etcd.Settled:
		return nil // an abandoned migration, which an older release has since repeated
	}
	return fmt.Errorf("data directory %s: %w: it contains two sets of data: to use the one in "+
		"member/, move %s, %s and %s out of the directory; to use the other one, move member/ "+
		"out of it", d.path, ErrForeign, identityFile, logDir, stateDir)
}

func (d *Dir) moveContents(id Identity, home string) (outside []string, err error) {
	// If etcd found no WAL file, it would delete member/wal with everything in it.
	if absent(d.fs, DatabasePath(d.fs, d.path)) {
		if err := d.Guard(id); err != nil {
			return nil, err
		}
	}
	parts := []part{d.statePart()}
	if id.LogDir == "" {
		parts = append(parts, d.logPart())
	}
	for _, p := range parts {
		moved, err := d.movePart(p)
		if err != nil {
			return nil, err
		}
		if !moved {
			outside = append(outside, p.flat)
		}
	}
	names, err := d.fs.List(d.path)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasPrefix(name, bootstrapFile) || name == identityNew {
			if err := Move(d.fs, d.join(name), d.fs.PathJoin(home, name)); err != nil {
				return nil, err
			}
		}
	}
	return outside, Move(d.fs, d.join(identityFile), d.fs.PathJoin(home, identityFile))
}

// movePart moves the directory of the Raft log or of the database from its top-level (flat) path to
// its path under member/ (nested). It returns false if the directory is a symbolic link or a mount
// point, and so cannot be moved.
func (d *Dir) movePart(p part) (moved bool, err error) {
	inFlat, flatErr := p.check(p.flat)
	inNested, nestedErr := p.check(p.nested)
	switch err := errors.Join(flatErr, nestedErr); {
	case absent(d.fs, p.flat):
		return true, nil
	case diskerr.IsTemporary(err):
		return false, err
	case !inFlat && inNested:
		return true, nil // an older release recreated the directory after it had moved
	case isLink(d.fs, p.flat):
		return false, nil
	}
	err = Move(d.fs, p.flat, p.nested)
	if errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EBUSY) {
		return false, nil
	}
	return err == nil, err
}

// isLink reports whether path is a symbolic link, whose target may be relative to it.
func isLink(fs vfs.FS, path string) bool {
	if vfs.Root(fs) != vfs.Default {
		return false
	}
	info, err := diskerr.Reread(func() (os.FileInfo, error) { return os.Lstat(path) })
	if err != nil {
		return diskerr.IsTemporary(err) // callers leave a link in place, which is always safe
	}
	return info.Mode()&os.ModeSymlink != 0
}

// SetAside renames the Raft log directory and member/snap/kvorum, so that a nested directory no
// longer has an identity, and closes d. It returns the new paths.
func (d *Dir) SetAside() (paths []string, err error) {
	const name = "kvorum-before-rollback"
	if log := d.LogPath(); !absent(d.fs, log) {
		to, err := unusedName(d.fs, d.fs.PathJoin(d.fs.PathDir(log), name))
		if err == nil {
			err = MoveTree(d.fs, log, to)
		}
		if err != nil {
			return nil, err
		}
		paths = append(paths, to)
	}
	home, err := unusedName(d.fs, d.fs.PathJoin(d.fs.PathDir(d.home), name))
	if err != nil {
		return nil, err
	}
	// Windows cannot rename a directory that contains an open file.
	if err := d.Close(); err != nil {
		return nil, err
	}
	return append(paths, home), MoveTree(d.fs, d.home, home)
}

// Move durably renames a file or directory, and creates the parent of the destination. It
// never overwrites: an existing destination first gets a numeric suffix.
func Move(fs vfs.FS, from, to string) error {
	if err := disk.MakeDir(fs, fs.PathDir(to)); err != nil {
		return err
	}
	unused, err := unusedName(fs, to)
	if err == nil && unused != to {
		err = disk.Rename(fs, to, unused)
	}
	if err != nil {
		return err
	}
	if err := disk.Rename(fs, from, to); err != nil {
		return err
	}
	return disk.SyncDir(fs, fs.PathDir(from))
}

// unusedName returns path, with a numeric suffix if path exists.
func unusedName(fs vfs.FS, path string) (string, error) {
	name := path
	for n := 1; ; n++ {
		if _, err := fs.Stat(name); diskerr.IsAbsent(err) {
			return name, nil
		} else if err != nil {
			return "", err
		}
		name = fmt.Sprintf("%s.%d", path, n)
	}
}
