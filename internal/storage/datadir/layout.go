package datadir

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// stateMarker is a file that every complete database directory contains.
const stateMarker = "CURRENT"

// SnapDir returns the directory in which etcd keeps its database.
func SnapDir(fs vfs.FS, path string) string { return fs.PathJoin(path, "member", "snap") }

// WALDir returns the directory in which etcd keeps its WAL. logDir is --wal-dir, or empty.
func WALDir(fs vfs.FS, path, logDir string) string {
	if logDir != "" {
		return logDir
	}
	return fs.PathJoin(path, "member", "wal")
}

// Home returns the directory that contains the identity file: path itself in the flat
// layout, a directory below member/ in the nested layout.
func Home(fs vfs.FS, path string) string { return locate(fs, path).home }

func nestedHome(fs vfs.FS, path string) string { return fs.PathJoin(SnapDir(fs, path), "kvorum") }

// flat returns an unlocked Dir for path in the flat layout.
func flat(fs vfs.FS, path string) *Dir { return &Dir{fs: fs, path: path, home: path} }

// locate detects the layout of path and returns an unlocked Dir for it.
func locate(fs vfs.FS, path string) *Dir {
	d, home := flat(fs, path), nestedHome(fs, path)
	d.mixed = !absent(fs, home)
	if d.mixed && absent(fs, d.join(identityFile)) {
		d.home = home
	}
	return d
}

// absent reports whether path is known not to exist. After any other error the caller uses
// the path, and that operation reports the error.
func absent(fs vfs.FS, path string) bool {
	_, err := fs.Stat(path)
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// Nested reports whether the directory has the nested layout.
func (d *Dir) Nested() bool { return d.home != d.path }

// A part is the Raft log or the database, with its path in each layout.
type part struct {
	flat, nested string
	check        func(path string) (exists bool, err error)
}

func (d *Dir) logPart() part {
	return part{
		flat:   d.fs.PathJoin(d.path, logDir),
		nested: d.fs.PathJoin(WALDir(d.fs, d.path, ""), logDir),
		check:  func(path string) (bool, error) { return raftlog.Exists(d.fs, path) },
	}
}

func (d *Dir) statePart() part {
	return part{
		flat:   d.fs.PathJoin(d.path, stateDir),
		nested: d.fs.PathJoin(nestedHome(d.fs, d.path), stateDir),
		check: func(path string) (bool, error) {
			return durable.Exists(d.fs, d.fs.PathJoin(path, stateMarker))
		},
	}
}

// find returns the path of the Raft log or the database. Either can be at its path in the other
// layout after an interrupted MoveIntoMember, or because it is a mount point that could not be
// moved.
func (d *Dir) find(p part) string {
	usual, other := p.flat, p.nested
	if d.Nested() {
		usual, other = other, usual
	}
	if !d.mixed {
		return usual
	}
	// An unreadable part counts as present, so that opening it reports the error.
	for _, path := range []string{usual, other} {
		if exists, err := p.check(path); exists || errors.Is(err, syscall.EIO) {
			return path
		}
	}
	return usual
}

// Nest selects the nested layout for a directory that has no identity yet. Like etcd, it
// ignores files of other programs.
func Nest(fs vfs.FS, path string) error {
	if err := flat(fs, path).checkNoOrphans(); err != nil {
		return err
	}
	if err := durable.MakeDir(fs, nestedHome(fs, path)); err != nil {
		return unusable("data directory "+path, err,
			"make it writable for this user, or specify another directory with --data-dir")
	}
	return nil
}

// checkNoOrphans rejects a Raft log or a database in the flat layout that has no identity file.
func (d *Dir) checkNoOrphans() error {
	if !absent(d.fs, d.fs.PathJoin(d.path, unfinishedDir)) {
		return fmt.Errorf("data directory %s: %w: an import or restore into it was "+
			"interrupted: run it again", d.path, ErrForeign)
	}
	for _, p := range []part{d.logPart(), d.statePart()} {
		if exists, err := p.check(p.flat); errors.Is(err, syscall.EIO) {
			return err
		} else if exists && err == nil {
			return fmt.Errorf("data directory %s: %w: %s contains a member's data, but the %s "+
				"file is missing: restore the missing files, or move that data away to start "+
				"without it", d.path, ErrForeign, p.flat, identityFile)
		}
	}
	return nil
}
