package datadir

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// A restore creates the Raft log inside the data directory, so that one rename commits both. This
// file moves that log to --wal-dir afterward. If that is interrupted, or the restore was not given
// --wal-dir, the member's first start does it.

// CheckLogUnused returns an error if a new member at path cannot keep its Raft log in walDir.
func CheckLogUnused(fs vfs.FS, path, walDir string) error {
	d := locate(fs, path)
	d.SetLogDir(walDir)
	return d.checkLogUnused()
}

// MoveLog moves the Raft log of a restored data directory from the default location to walDir,
// which may be on another file system. An empty walDir leaves the log in place.
func MoveLog(fs vfs.FS, path, walDir string) (err error) {
	if walDir == "" {
		return nil
	}
	d, err := Open(fs, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	id, err := d.Read()
	if err != nil {
		return err
	}
	defer chownLike(fs, path, walDir, logDir)
	defer chownLike(fs, path, d.home, identityFile, tokenCopyFile)
	return d.moveLog(&id, walDir)
}

// moveLog implements MoveLog, and updates id. It takes effect with the last write of the identity.
func (d *Dir) moveLog(id *Identity, walDir string) error {
	from := id.LogPath(d.fs, d.path)
	if err := d.makeLogDir(walDir); err != nil {
		return err
	}
	inPlace, err := isSameDir(d.fs, from, d.LogPath())
	if err == nil && !inPlace {
		err = d.copyLog(id, from)
	}
	if err != nil {
		return err
	}
	id.LogDir = walDir
	if err := d.Write(*id); err != nil || inPlace {
		return err
	}
	return d.clear(from)
}

// copyLog copies the log in from to d.LogPath. It records the owner first, by which the next
// attempt recognizes a partial copy.
func (d *Dir) copyLog(id *Identity, from string) error {
	if err := d.checkLogVacant(*id); err != nil {
		return err
	}
	id.LogToken = cmp.Or(id.LogToken, rand.Text())
	err := errors.Join(d.Write(*id), d.writeTokenCopy(id.LogToken),
		disk.MakeDir(d.fs, d.LogPath()))
	if err == nil {
		err = d.writeOwner(logOwner{Token: id.LogToken})
	}
	if err == nil { // no member has changed the log since an earlier attempt, so this replaces it
		err = copier{fs: d.fs}.tree(from, d.LogPath())
	}
	if err != nil {
		return fmt.Errorf("failed to copy the Raft log to %s: %w", d.LogPath(), err)
	}
	return nil
}

// checkLogVacant is like checkLogUnused, but accepts the files of an interrupted copyLog.
func (d *Dir) checkLogVacant(id Identity) error {
	owner, err := readOwner(d.fs, d.LogPath())
	if err != nil && !errors.Is(err, errCorruptOwner) {
		return err
	}
	if id.compareToken(owner.Token) == tokenMatches {
		return nil
	}
	return d.checkLogUnused()
}
