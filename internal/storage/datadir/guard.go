package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// The guard is a set of placeholder files that prevents etcd and its tools from using a directory
// with the nested layout. It has two parts:
//
//   - member/snap/db is a directory, so copying it or opening it as a database fails. If the path
//     did not exist, etcd and etcdutl would create an empty database, which a backup job would then
//     copy. After UseFileGuard, it is a text file instead.
//   - The WAL directory contains a file named *.wal, by which etcd and many installers recognize an
//     initialized member.
const (
	// GuardNote is the only file in the directory member/snap/db.
	GuardNote = "README"
	// GuardWAL is the name of the placeholder file in etcd's WAL directory.
	GuardWAL = "kvorum.wal"

	// fileGuardMarker, in member/, records a call of UseFileGuard.
	fileGuardMarker = ".kvorum-file-guard"

	// guardText must not change: IsGuard recognizes a placeholder file by it.
	guardText = `This member runs Kvorum, which has no etcd database or WAL files.

To back it up:       etcdctl snapshot save FILE
To return to etcd:   kvorum rollback-to-etcd --help
`
)

// DatabasePath returns the path of etcd's database. Guard creates a placeholder at the same path.
func DatabasePath(fs vfs.FS, path string) string { return fs.PathJoin(SnapDir(fs, path), "db") }

// UseFileGuard makes the placeholder for etcd's database a regular file from now on, for installers
// that take a directory at that path to mean that the member has not joined. etcd and its tools
// still fail to open the placeholder, but copying it succeeds.
func UseFileGuard(fs vfs.FS, path string) error {
	marker := fileGuardPath(fs, path)
	if err := createIfAbsent(fs, marker, ""); err != nil {
		return unusable("data directory "+path, err, "make it writable for this user")
	}
	return nil
}

// createIfAbsent durably creates a file and its directory, unless the file exists.
func createIfAbsent(fs vfs.FS, path, text string) error {
	if found, err := exists(fs, path); found || err != nil {
		return err
	}
	if err := disk.MakeDir(fs, fs.PathDir(path)); err != nil {
		return err
	}
	return disk.Replace(fs, path, strings.NewReader(text))
}

// BlockDatabase durably puts a placeholder at the free path of etcd's database, with fewer writes
// than Guard.
func BlockDatabase(fs vfs.FS, path string) error {
	db := DatabasePath(fs, path)
	if !absent(fs, fileGuardPath(fs, path)) {
		return disk.Replace(fs, db, strings.NewReader(guardText))
	}
	if err := fs.MkdirAll(db, 0o700); err != nil {
		return err
	}
	return disk.SyncDir(fs, SnapDir(fs, path))
}

func fileGuardPath(fs vfs.FS, path string) string {
	return fs.PathJoin(path, "member", fileGuardMarker)
}

// IsGuard reports whether db, the path of etcd's database, holds a placeholder.
func IsGuard(fs vfs.FS, db string) (bool, error) {
	info, err := fs.Stat(db)
	if err != nil {
		return false, err
	}
	if info.IsDir() || info.Size() != int64(len(guardText)) {
		return info.IsDir(), nil
	}
	f, err := fs.Open(db)
	if err != nil {
		return false, err
	}
	defer f.Close()
	text, err := io.ReadAll(f)
	return string(text) == guardText, err
}

// Guard creates any missing placeholder files that keep etcd from using the directory. etcd's
// database must have been moved.
func (d *Dir) Guard(id Identity) error {
	wal := WALDir(d.fs, d.path, id.LogDir)
	db, err := d.prepareDatabaseGuard()
	if err != nil {
		return fmt.Errorf("data directory %s: %w", d.path, err)
	}
	files := []string{db}
	if id.LogDir == "" || !absent(d.fs, wal) { // its disk may not be mounted
		files = append(files, d.fs.PathJoin(wal, GuardWAL))
	}
	for _, file := range files {
		if err := createIfAbsent(d.fs, file, guardText); err != nil {
			return fmt.Errorf("data directory %s: %w", d.path, err)
		}
	}
	return nil
}

// prepareDatabaseGuard returns the file that makes the path of etcd's database a placeholder. If
// that must be the path itself, it first removes a placeholder directory.
func (d *Dir) prepareDatabaseGuard() (string, error) {
	db := DatabasePath(d.fs, d.path)
	info, err := d.fs.Stat(db)
	switch {
	case diskerr.IsTemporary(err):
		return "", err
	case err == nil && !info.IsDir():
		return db, nil
	case absent(d.fs, fileGuardPath(d.fs, d.path)):
		return d.fs.PathJoin(db, GuardNote), nil
	}
	return db, d.removeDatabaseGuard()
}

// Unguard removes the placeholder files that Guard created. It fails rather than remove any other
// file.
func (d *Dir) Unguard(id Identity) error {
	wal := WALDir(d.fs, d.path, id.LogDir)
	if err := d.removeDurably(d.fs.PathJoin(wal, GuardWAL)); err != nil {
		return err
	}
	return d.removeDatabaseGuard()
}

func (d *Dir) removeDatabaseGuard() error {
	db := DatabasePath(d.fs, d.path)
	if absent(d.fs, db) {
		return nil
	}
	if guard, err := IsGuard(d.fs, db); !guard {
		return err
	}
	if info, err := d.fs.Stat(db); err == nil && !info.IsDir() {
		return d.removeDurably(db)
	}
	note := d.fs.PathJoin(db, GuardNote)
	return d.removeDurably(note, note+disk.NewSuffix, db)
}

// removeDurably removes the paths that exist, in order.
func (d *Dir) removeDurably(paths ...string) error {
	for _, path := range paths {
		err := d.fs.Remove(path)
		if err == nil {
			err = disk.SyncDir(d.fs, d.fs.PathDir(path))
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// keepGuard calls Guard for a directory with the nested layout, unless etcd's files are still in
// place.
func (d *Dir) keepGuard(id Identity) error {
	if !d.Nested() || id.Etcd != (Etcd{}) && id.Etcd.Files != EtcdMoved {
		return nil
	}
	return d.Guard(id)
}
