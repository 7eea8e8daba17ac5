package datadir

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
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

// locate detects the layout of path and returns an unlocked Dir for it. Some callers only need a
// path, and cannot return layoutErr, so a failed call is repeated.
func locate(fs vfs.FS, path string) *Dir {
	d, home, patient := flat(fs, path), nestedHome(fs, path), disk.Rereading(fs)
	_, homeErr := patient.Stat(home)
	d.mixed = !diskerr.IsAbsent(homeErr)
	if !d.mixed {
		return d
	}
	_, identityErr := patient.Stat(d.join(identityFile))
	if diskerr.IsAbsent(identityErr) {
		d.home = home
	}
	// A lack of permissions lasts, so the next operation reports it.
	if err := errors.Join(homeErr, identityErr); diskerr.IsTemporary(err) {
		d.layoutErr = err
	}
	return d
}

// exists reports whether path exists. After an error, that is unknown.
func exists(fs vfs.FS, path string) (bool, error) {
	_, err := fs.Stat(path)
	if diskerr.IsAbsent(err) {
		return false, nil
	}
	return err == nil, err
}

// list returns the names in a directory, or none if it does not exist.
func list(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if diskerr.IsAbsent(err) {
		return nil, nil
	}
	return names, err
}

// absent reports whether path is known not to exist. It suits only a caller that otherwise uses the
// path, so that the next operation reports the error. All others need exists.
func absent(fs vfs.FS, path string) bool {
	_, err := disk.Rereading(fs).Stat(path)
	return diskerr.IsAbsent(err)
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
			return disk.Exists(d.fs, d.fs.PathJoin(path, stateMarker))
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
		found, err := diskerr.Reread(func() (bool, error) { return p.check(path) })
		if found || diskerr.IsTemporary(err) {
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
	if err := disk.MakeDir(fs, nestedHome(fs, path)); err != nil {
		return unusable("data directory "+path, err, makeWritable)
	}
	return nil
}

// checkNoOrphans rejects a Raft log or a database in the flat layout that has no identity file.
func (d *Dir) checkNoOrphans() error {
	interrupted, err := exists(d.fs, d.fs.PathJoin(d.path, unfinishedDir))
	if err != nil {
		return unusable("data directory "+d.path, err, makeWritable)
	}
	if interrupted {
		return fmt.Errorf("data directory %s: %w: an import or restore into it was "+
			"interrupted: run it again", d.path, ErrForeign)
	}
	for _, p := range []part{d.logPart(), d.statePart()} {
		if exists, err := p.check(p.flat); diskerr.IsTemporary(err) {
			return err
		} else if exists && err == nil {
			return fmt.Errorf("data directory %s: %w: %s contains a member's data, but the %s "+
				"file is missing: restore the missing files, or move that data away to start "+
				"without it", d.path, ErrForeign, p.flat, identityFile)
		}
	}
	return nil
}
