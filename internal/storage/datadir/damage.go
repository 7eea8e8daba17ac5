package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Verify checks that a directory has its identity, its database and its Raft log, without reading
// the last two. walDir is --wal-dir, or empty. The error wraps ErrDamaged if a part is missing or
// the identity is corrupt. For a directory that no member has initialized yet, Verify returns an
// identity that is not Complete. It changes nothing and takes no lock.
func Verify(fs vfs.FS, path, walDir string) (Identity, error) {
	d := locate(fs, path)
	d.SetLogDir(walDir)
	missing := func(what string) error {
		return fmt.Errorf("%w: %s is missing", ErrDamaged, what)
	}
	id, err := d.Read()
	switch {
	case errors.Is(err, os.ErrNotExist):
		orphaned, err := d.hasMemberFiles()
		if !orphaned {
			return id, err
		}
		// Damage would have autopilot replace the member, although only its flags are wrong.
		return id, cmp.Or(checkNoOtherOwner(fs, path, walDir), missing(d.join(identityFile)))
	case err != nil:
		return id, fmt.Errorf("data directory %s: %w", path, err)
	case !id.Complete || id.LogDir != walDir: // Claim handles a changed --wal-dir
		return id, nil
	}
	if marker := fs.PathJoin(d.StatePath(), stateMarker); absent(fs, marker) {
		hasDatabase, err1 := d.hasDatabase()
		interrupted, err2 := d.keepInterrupted()
		if err := cmp.Or(err1, err2); err != nil {
			return id, fmt.Errorf("data directory %s: %w", path, err)
		}
		if !hasDatabase || interrupted {
			return id, missing(marker)
		}
	}
	if exists, err := d.HasLog(); err != nil || exists {
		return id, err
	}
	err = missing("the Raft log in " + d.LogPath())
	if walDir != "" {
		err = fmt.Errorf("%w; check that the disk of --wal-dir is mounted", err)
	}
	return id, err
}

// HasMember is like Started, but also covers a member that has lost its identity file.
func HasMember(fs vfs.FS, path string) bool {
	id, err := Verify(fs, path, "")
	return id.Complete || err != nil
}

// SalvageIdentity is like ReadIdentity. If the file is corrupt or missing, it takes the IDs from
// the Raft log, and returns an identity without a name. walDir is --wal-dir, or empty.
func SalvageIdentity(fs vfs.FS, path, walDir string) (Identity, error) {
	id, err := ReadIdentity(fs, path)
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrForeign) {
		return id, err
	}
	d := locate(fs, path)
	hasDatabase, err1 := d.hasDatabase()
	unfinished, err2 := d.unfinished()
	if !hasDatabase || unfinished != nil || err2 != nil {
		return id, cmp.Or(err1, err2, err)
	}
	id = Identity{Complete: true, Joined: true, LogDir: walDir}
	logErr := raftlog.Inspect(fs, id.LogPath(fs, path), func(r raftlog.Record) error {
		id.Cluster, id.Member, err = r.Identity.Cluster, r.Identity.Member, nil
		return io.EOF
	})
	if err != nil && diskerr.IsTemporary(logErr) {
		return id, logErr
	}
	return id, err
}

// LacksDatabase reports whether the directory of a member's database is known to be missing.
func LacksDatabase(fs vfs.FS, path string) bool {
	found, err := locate(fs, path).hasDatabase()
	return !found && err == nil
}

// hasDatabase reports whether a database directory exists. The store handles its corruption.
func (d *Dir) hasDatabase() (bool, error) {
	names, err := list(d.fs, d.StatePath())
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(name, statedir.DBPrefix)
	}), err
}

// keepInterrupted reports whether a call of Keep may not have reached its last step.
func (d *Dir) keepInterrupted() (bool, error) {
	names, err := list(d.fs, d.fs.PathJoin(d.path, keptDir))
	return slices.ContainsFunc(names, func(name string) bool {
		return absent(d.fs, d.fs.PathJoin(d.path, keptDir, name, identityFile))
	}), err
}

// IsLogLost reports whether an error from opening a Raft log means that the log is corrupt,
// unreadable or missing.
func IsLogLost(err error) bool {
	return errors.Is(err, raftlog.ErrDamaged) || errors.Is(err, raftlog.ErrNotExist) ||
		diskerr.IsLost(err)
}

// hasMemberFiles reports whether there are files where the database or the Raft log belongs, other
// than those of an interrupted import.
func (d *Dir) hasMemberFiles() (bool, error) {
	if unfinished, err := d.unfinished(); unfinished != nil || err != nil {
		return false, err
	}
	for _, path := range []string{d.StatePath(), d.LogPath()} {
		if found, err := d.hasFiles(path); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// CheckUsable returns an error unless the directory is unlocked and writable, and its database and
// Raft log can be opened for writing. It distinguishes corruption from problems that a new member
// would have too, such as wrong permissions, or a full or read-only disk.
func CheckUsable(fs vfs.FS, path, walDir string) error {
	d, err := OpenDamaged(fs, path, walDir)
	if err != nil {
		return err
	}
	defer d.Close()
	for _, part := range []string{d.join(identityFile), d.StatePath(), d.LogPath()} {
		if err := d.checkAccess(part, emptyDepth); err != nil {
			return fmt.Errorf("data directory %s: %w (%w)", path, ErrUnusable, err)
		}
	}
	if err := checkWritable(d.fs, d.home); err != nil {
		return fmt.Errorf("data directory %s: %w (%w)", path, ErrUnusable, err)
	}
	return nil
}

// OpenDamaged locks a directory and its --wal-dir, regardless of their contents.
func OpenDamaged(fs vfs.FS, path, walDir string) (*Dir, error) {
	d := locate(fs, path)
	err := d.layoutErr
	if err == nil {
		err = disk.MakeDir(fs, d.home)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w (%w)", path, ErrUnusable, err)
	}
	d.lock, err = lockDirectory(fs, d.home)
	if err != nil {
		return nil, lockError(path, err)
	}
	if err := d.LockLogDir(walDir); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// checkAccess opens every file at or below path for writing, and writes to every directory.
func (d *Dir) checkAccess(path string, depth int) error {
	info, err := d.fs.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist) || depth == 0:
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		f, err := d.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		return f.Close()
	}
	names, err := d.fs.List(path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if isIgnored(name) {
			continue
		}
		if err := d.checkAccess(d.fs.PathJoin(path, name), depth-1); err != nil {
			return err
		}
	}
	return checkWritable(d.fs, path)
}

// checkWritable writes and deletes a small file in dir.
func checkWritable(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, ".write-test")
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 4096))
	// Unlike Remove, RemoveAll succeeds if a concurrent "kvorum check config" has deleted the file.
	return errors.Join(err, f.Sync(), f.Close(), fs.RemoveAll(path))
}
