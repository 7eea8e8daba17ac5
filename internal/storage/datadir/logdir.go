package datadir

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// ErrLogElsewhere is returned if the Raft log is not in the location that --wal-dir specifies.
var ErrLogElsewhere = errors.New("the Raft log is recorded as being in another location")

// LogPath returns the directory of the Raft log for a data directory with this identity.
func (id Identity) LogPath(fs vfs.FS, path string) string {
	if id.LogDir != "" {
		return fs.PathJoin(id.LogDir, logDir)
	}
	return LogPath(fs, path)
}

// SetLogDir sets the value of --wal-dir for as long as d is open. An empty dir selects the default
// location.
func (d *Dir) SetLogDir(dir string) {
	if d.log = ""; dir != "" {
		d.log = d.fs.PathJoin(dir, logDir)
	}
}

// LockLogDir is like SetLogDir, for a caller that changes the Raft log. It locks dir, if it exists,
// until Close or the next call. The lock of the data directory is not enough, because a copy of
// that directory refers to the same --wal-dir. In-memory file systems are not locked.
func (d *Dir) LockLogDir(dir string) (err error) {
	d.unlockLogDir()
	if dir != "" && vfs.Root(d.fs) == vfs.Default {
		d.logLock, err = lockWithoutFile(dir)
	}
	switch {
	case errors.Is(err, disk.ErrLocked):
		return fmt.Errorf("%s: %w: another process has locked its --wal-dir %s: give each member "+
			"its own --wal-dir; a copy of a member's data directory needs a copy of its Raft log",
			d.path, ErrInUse, dir)
	case err != nil && !diskerr.IsAbsent(err):
		return unusable("Raft log directory "+dir, err,
			"make it readable and writable, or specify another directory with --wal-dir")
	}
	d.SetLogDir(dir)
	return nil
}

// walDir returns the argument of SetLogDir.
func (d *Dir) walDir() string {
	if d.log == "" {
		return ""
	}
	return d.fs.PathDir(d.log)
}

func (d *Dir) unlockLogDir() {
	if d.logLock != nil {
		_ = d.logLock.Close() // nothing was written
		d.logLock = nil
	}
}

// HasLog reports whether the Raft log has been created. From then on, the member may have voted or
// acknowledged entries.
func (d *Dir) HasLog() (bool, error) {
	exists, err := raftlog.Exists(d.fs, d.LogPath())
	if err != nil {
		return false, fmt.Errorf("failed to check for the Raft log: %w", err)
	}
	return exists, nil
}

// findLog locks the Raft log of a starting member, and checks that it belongs to d. wanted is the
// current --wal-dir. findLog reports whether it has changed have, which the caller must then write.
func (d *Dir) findLog(have *Identity, wanted string) (changed bool, err error) {
	if err := d.LockLogDir(wanted); err != nil {
		return false, err
	}
	how, err := d.locateLog(*have, wanted)
	switch {
	case err != nil || wanted == have.LogDir:
		return false, err
	case how == moveToWanted:
		return true, d.moveLog(have, wanted)
	}
	have.LogDir = wanted
	return true, d.makeLogDir(wanted)
}

// locateLog is the part of findLog that writes nothing.
func (d *Dir) locateLog(have Identity, wanted string) (placement, error) {
	d.SetLogDir(wanted)
	recorded, err := examinePair(d.fs, d.path, have, have.LogDir)
	switch {
	case err != nil:
		return rejectRecorded, err
	case wanted == have.LogDir && have.Complete:
		return useWanted, recorded.CheckRead() // RenewPair decides about a shared log
	case wanted == have.LogDir:
		return useWanted, recorded.CheckWrite() // a first start may delete the log
	}
	there, err := examinePair(d.fs, d.path, have, wanted)
	if err != nil {
		return rejectWanted, err
	}
	how := placeLog(have, recorded.Pairing, there.Pairing)
	switch how {
	case moveToWanted:
		err = d.checkLogVacant(have)
	case createInWanted:
		err = d.checkLogUnused()
	case rejectWanted:
		err = there.CheckWrite()
	case rejectRecorded:
		err = recorded.CheckWrite()
	case rejectFlag:
		err = d.errLogElsewhere(recorded, wanted)
	}
	return how, err
}

func (d *Dir) errLogElsewhere(recorded Pair, wanted string) error {
	remedy := "start the member without --wal-dir"
	if dir := recorded.Identity.LogDir; dir != "" {
		remedy = "start the member with --wal-dir " + dir
	}
	if recorded.Pairing == NoLog {
		remedy = "the log is missing there; check that its disk is mounted, or restore it"
	} else if wanted != "" {
		remedy += ", or move the log to " + d.LogPath() + " first"
	}
	if recorded.Pairing == Unrecorded { // only a token tells a copy from a moved directory
		remedy += ". If this data directory is a copy and the original is still needed, copy " +
			"both directories to another machine instead: writes to a shared Raft log also " +
			"change the original"
	}
	return fmt.Errorf("data directory %s: %w (%s): %s", d.path, ErrLogElsewhere, recorded.logPath,
		remedy)
}

// PrepareLog selects the location of the Raft log for a directory that has no identity yet. wanted
// is --wal-dir, or empty.
func (d *Dir) PrepareLog(wanted string) error {
	d.SetLogDir(wanted)
	if err := d.checkLogUnused(); err != nil {
		return err
	}
	return d.makeLogDir(wanted)
}

// checkLogUnused rejects a log directory that contains files, because Reset would delete them.
func (d *Dir) checkLogUnused() error {
	path := d.LogPath()
	if used, err := d.hasFiles(path); !used {
		return err
	}
	names, err := d.fs.List(path)
	if err != nil {
		return err
	}
	if slices.Equal(slices.DeleteFunc(names, isIgnored), []string{ownerFile + disk.NewSuffix}) {
		return nil // from an interrupted copyLog
	}
	if err := checkNoOtherOwner(d.fs, d.path, d.walDir()); err != nil {
		return err
	}
	exists, err := d.HasLog()
	switch {
	case err != nil:
		return err
	case !exists:
		return fmt.Errorf("data directory %s: %w: %s is needed for the Raft log, but contains "+
			"other files: move them away, or specify another --wal-dir", d.path, ErrForeign, path)
	}
	return fmt.Errorf("data directory %s: %w: %s contains the Raft log of a member whose "+
		"database is missing: mount or restore that member's data directory; or, to start without "+
		"its data, run \"kvorum set-aside\" with this --wal-dir, or specify another --wal-dir",
		d.path, ErrForeign, path)
}

// makeLogDir creates and locks the directory that --wal-dir specifies.
func (d *Dir) makeLogDir(dir string) error {
	if dir == "" {
		return nil
	}
	if err := disk.MakeDir(d.fs, dir); err != nil {
		return unusable("Raft log directory "+dir, err,
			"make it writable, or specify another directory with --wal-dir")
	}
	return d.LockLogDir(dir)
}
