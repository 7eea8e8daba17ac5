package lifecycle

import (
	"cmp"
	"errors"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Disk describes a data directory.
type Disk struct {
	State State
	// Reason describes anything unusual about it, without a remedy. Err is the underlying error.
	Reason string
	Err    error
	// Holdings is the data that a replacement would discard.
	Holdings bootstrap.Holdings
	// Retried is Failure.Repeated.
	Retried bool
}

// State is the condition of a data directory.
type State int

// The values of State.
const (
	Empty    State = iota // no member has completed its first start in it
	Usable                // nothing is known to be wrong with it
	Reverted              // an intact, older copy of the directory that the cluster has registered
	Outdated              // intact, but the cluster has registered another directory or member
	Removed               // intact, but its member was removed from the cluster
	Damaged               // files are corrupt or missing
	Unusable              // a new member would fail too, for example because of an I/O error

	// Repairable is a directory that seemed usable, until its database turned out to be corrupt.
	Repairable
	// LeftBehind is the intact directory of a member whose cluster was recovered without it.
	LeftBehind
)

// Failure describes how the previous run of a member ended. The zero value means that it did not
// fail.
type Failure struct {
	Err error
	// Ran is set if the member had opened its files.
	Ran bool
	// Repeated is set if the run before it failed too, and the member was not ready in between.
	Repeated bool
}

// IsDamage reports whether an error means that a member's data is lost, corrupt or outdated.
// Failures of the environment, such as I/O errors, a full disk or wrong permissions, are not
// damage, and neither are wrong flags or a newer format. Nor is a failed initial corruption check,
// which does not show which member is wrong.
func IsDamage(err error) bool {
	state, _ := Failure{Err: err}.classify()
	return state != Unusable && state != Removed
}

func (f Failure) classify() (_ State, reason string) {
	is := func(target error) bool { return errors.Is(f.Err, target) }
	errno, isErrno := errors.AsType[syscall.Errno](f.Err)
	switch {
	case isErrno && !errors.Is(errno, fs.ErrNotExist), is(ErrNotRepaired):
	case is(member.ErrRemoved):
		return Removed, "the member was removed from the cluster"
	case is(member.ErrWiped) && is(core.ErrBroken), is(core.ErrLogMismatch) && f.Ran:
		return Reverted, "the data directory is an old copy"
	case is(member.ErrWiped), is(member.ErrOutdated):
		return Outdated, "the data directory is not the one registered with the cluster"
	case is(datadir.ErrDamaged), is(member.ErrNeedsRepair):
		return Damaged, "files in the data directory are corrupt or missing"
	case is(raftlog.ErrDamaged):
		return Damaged, "the Raft log is corrupt"
	case is(store.ErrDamaged):
		return Damaged, "the database is corrupt"
	case is(core.ErrLogMismatch), is(datadir.ErrLogOutOfStep):
		return Damaged, "the Raft log does not match the database"
	// The other cases of ErrBroken are bugs or disk failures, which a replacement would hide.
	case is(fs.ErrNotExist) && (is(core.ErrBroken) || is(raftlog.ErrBroken)):
		return Damaged, "files were deleted from the data directory"
	}
	return Unusable, "the data directory cannot be used"
}

// ObserveDisk examines the directory of a stopped member, and changes nothing. logDir is --wal-dir,
// or empty. The identity is zero if it is missing or unreadable.
func ObserveDisk(files vfs.FS, dir, logDir string, last Failure) (Disk, datadir.Identity) {
	id, err := datadir.Verify(files, dir, logDir)
	if id.Removed {
		err = member.ErrRemoved
	}
	last.Err = cmp.Or(last.Err, err)
	switch {
	case last.Err == nil && id.Complete:
		return Disk{State: Usable}, id
	case last.Err == nil:
		return Disk{State: Empty, Reason: "the data directory " + dir + " is empty"}, id
	}
	d := Disk{Err: last.Err, Retried: last.Repeated}
	d.State, d.Reason = last.classify()
	h := &d.Holdings
	h.Intact = id.Complete && d.State != Damaged
	id.LogDir = cmp.Or(id.LogDir, logDir)
	if saved, err := historyfile.ReadStopped(files, id.LogPath(files, dir)); err == nil {
		h.History = &saved
		h.Intact = h.Intact && (saved.HasEntries() || handshake.BeganWithKeys(id))
	}
	return d, id
}
