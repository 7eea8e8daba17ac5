package datadir

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/durable"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// ErrLogElsewhere is returned for a directory whose log is not where it was looked for.
var ErrLogElsewhere = errors.New("its log is kept elsewhere")

// LogPath is where the log of a directory with this identity is.
func (id Identity) LogPath(fs vfs.FS, path string) string {
	if id.LogDir != "" {
		path = id.LogDir
	}
	return fs.PathJoin(path, logDir)
}

// KeepLogIn has the log in another directory than the data, for as long as d is open.
func (d *Dir) KeepLogIn(dir string) { d.log = Identity{LogDir: dir}.LogPath(d.fs, d.path) }

// HasLog tells whether the log has been made: from then on the member may have promised
// something to others.
func (d *Dir) HasLog() (bool, error) {
	there, err := raftlog.Exists(d.fs, d.LogPath())
	if err != nil {
		return false, fmt.Errorf("look for the log: %w", err)
	}
	return there, nil
}

// findLog settles where the log is: where it was, unless it is not there any more and is
// where it is wanted. It tells whether that is news to the directory.
func (d *Dir) findLog(have *Identity, wanted string) (news bool, err error) {
	d.KeepLogIn(have.LogDir)
	was := d.LogPath()
	begun, err := d.HasLog()
	if err != nil || wanted == have.LogDir {
		return false, err
	}
	d.KeepLogIn(wanted)
	there, err := d.HasLog()
	if err != nil {
		return false, err
	}
	if !begun && (there || !have.Complete) {
		have.LogDir = wanted
		return true, d.makeLogPlace(wanted)
	}
	todo := "start it without --wal-dir"
	if have.LogDir != "" {
		todo = "start it with --wal-dir " + have.LogDir
	}
	if !begun {
		todo = "bring it back, its disk may not be mounted"
	} else if wanted != "" {
		todo += ", or move the log to " + d.LogPath() + " first"
	}
	return false, fmt.Errorf("data directory %s: %w, in %s: %s", d.path, ErrLogElsewhere, was, todo)
}

// firstLog prepares the place of a log that is to be made.
func (d *Dir) firstLog(wanted string) error {
	d.KeepLogIn(wanted)
	if wanted == "" {
		return nil
	}
	there, err := d.HasLog()
	if err != nil {
		return err
	}
	if there {
		return fmt.Errorf("data directory %s: %w: it is empty, and %s has the log of a member: "+
			"bring "+
			"that member's data back, or give another --wal-dir", d.path, ErrForeign, d.LogPath())
	}
	return d.makeLogPlace(wanted)
}

// makeLogPlace makes the directory of --wal-dir.
func (d *Dir) makeLogPlace(dir string) error {
	if dir == "" {
		return nil
	}
	if err := durable.MakeDir(d.fs, dir); err != nil {
		return unusable("directory of the log "+dir, err,
			"make it writable, or give another one with --wal-dir")
	}
	return nil
}
