package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica"
)

// Errors for a data directory that cannot be used. They are wrapped with the path and a remedy.
var (
	// ErrForeign is returned for a nonempty directory that does not belong to a Kvorum member, or
	// that belongs to another member or cluster.
	ErrForeign = errors.New("data directory does not belong to this member")
	// ErrNewer is returned for a directory that a newer Kvorum version wrote.
	ErrNewer = errors.New("data directory was written by a newer version")
	// ErrInUse is returned for a directory that another member has locked.
	ErrInUse = errors.New("data directory is in use")
	// ErrUnusable is returned for a directory that cannot be created or written.
	ErrUnusable = errors.New("data directory cannot be used")
	// ErrDamaged is returned if the identity file is corrupt.
	ErrDamaged = errors.New("data directory is corrupt")
	// ErrExists is returned if an operation requires a new directory.
	ErrExists = errors.New("directory already exists")
	// ErrRemoved is returned for the directory of a member that was removed from its cluster.
	ErrRemoved = replica.ErrRemoved
)

// Names of the files and subdirectories in a data directory.
const (
	identityFile = "IDENTITY"
	identityNew  = identityFile + disk.NewSuffix
	lockFile     = "LOCK"
	logDir       = "log"
	stateDir     = "state"
	// bootstrapFile records the bootstrap agreement that a member made before the cluster existed;
	// see internal/cluster/bootstrap.
	bootstrapFile = "BOOTSTRAP"
	// fixturesDir holds self-signed certificates, which a member may generate before its first
	// start.
	fixturesDir = "fixtures"
)

// Dir is an open, locked data directory.
type Dir struct {
	fs   vfs.FS
	path string
	// home is the directory that contains the identity file and the lock file. In the flat layout,
	// it equals path.
	home string
	// mixed is set if member/snap/kvorum exists, even if the flat layout is in use. The Raft log
	// and the database may then each be in either layout.
	mixed bool
	// layoutErr is set if a failed call has left home and mixed in doubt.
	layoutErr error
	lock      io.Closer
	// logLock is the lock of --wal-dir, or nil.
	logLock io.Closer
	// log and state, if set, override the paths of the Raft log and the database.
	log, state string

	identityMu sync.Mutex // see Exclusively
}

// Open creates the directory if necessary and locks it. A directory without an identity must be
// empty, or have been prepared by Nest.
func Open(fs vfs.FS, path string) (*Dir, error) { return locate(fs, path).open() }

// open locks the directory. If the directory contains one of the files listed in known, it counts
// as empty unless it has a Raft log or a database.
func (d *Dir) open(known ...string) (*Dir, error) {
	fs, path := d.fs, d.path
	if err := cmp.Or(d.layoutErr, disk.MakeDir(fs, path)); err != nil {
		return nil, unusable("data directory "+path, err, makeWritable)
	}
	hasIdentity, err := exists(fs, d.join(identityFile))
	if err != nil {
		return nil, unusable("data directory "+path, err, makeWritable)
	}
	if !hasIdentity {
		// Check before locking, so that no lock file is left in a foreign directory.
		if err := d.checkEmpty(known...); err != nil {
			return nil, err
		}
	}
	d.lock, err = lockDirectory(fs, d.home)
	if err != nil {
		return nil, lockError(path, err)
	}
	return d, nil
}

// lockError adds the meaning and the remedy to an error of lockDirectory.
func lockError(path string, err error) error {
	failed, isFileError := errors.AsType[*os.PathError](err)
	switch {
	case errors.Is(err, errHeldHere):
		return fmt.Errorf("data directory %s: %w: %w: close that member first, or use "+
			"another directory", path, ErrInUse, err)
	case isFileError && failed.Op == "lock":
		return unusable("data directory "+path, err, "its file system does not support file "+
			"locks: enable them, or specify another directory with --data-dir")
	case isFileError:
		return unusable("data directory "+path, err, makeWritable)
	}
	return fmt.Errorf("data directory %s: %w (%w): stop the other process; each member "+
		"needs its own data directory", path, ErrInUse, err)
}

// Close releases the locks. Further calls do nothing.
func (d *Dir) Close() error {
	d.unlockLogDir()
	lock := d.lock
	if d.lock = nil; lock == nil {
		return nil
	}
	return lock.Close()
}

// Path returns the path that was passed to Open.
func (d *Dir) Path() string { return d.path }

// LogPath returns the directory of the Raft log.
func (d *Dir) LogPath() string {
	if d.log != "" {
		return d.log
	}
	return d.find(d.logPart())
}

// StatePath returns the directory of the database.
func (d *Dir) StatePath() string {
	if d.state != "" {
		return d.state
	}
	return d.find(d.statePart())
}

// Reset deletes the Raft log and the database, such as those that an interrupted first start left
// behind. It must be called only if that data can be discarded.
func (d *Dir) Reset() error {
	return errors.Join(d.clear(d.LogPath()), d.clear(d.StatePath()))
}

func (d *Dir) join(name string) string { return d.fs.PathJoin(d.home, name) }

// LogPath returns the directory of the Raft log in the data directory dir, ignoring --wal-dir.
func LogPath(fs vfs.FS, dir string) string { return locate(fs, dir).LogPath() }

// StatePath returns the directory of the database in the data directory dir.
func StatePath(fs vfs.FS, dir string) string { return locate(fs, dir).StatePath() }

const makeWritable = "make it writable for this user, or specify another directory with --data-dir"

// unusable returns the error for a directory that could not be created or examined. It suggests
// remedy, unless the disk has failed or is full.
func unusable(what string, err error, remedy string) error {
	if advice := diskerr.Of(err).Advice(); advice != "" {
		return fmt.Errorf("%s: %w (%w): %s", what, ErrUnusable, err, advice)
	}
	return fmt.Errorf("%s: %w (%w): %s", what, ErrUnusable, cause(err), remedy)
}

// cause unwraps an os.PathError, whose path the caller already reports.
func cause(err error) error {
	if p, ok := errors.AsType[*os.PathError](err); ok {
		return p.Err
	}
	return err
}
