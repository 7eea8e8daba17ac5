package datadir

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// RenameClosedLogs applies raftlog.RenameSegments to every Raft log at or below path, which is the
// data directory of a stopped member or one of the OldCopies. It skips a directory in use.
func RenameClosedLogs(fs vfs.FS, path string) error {
	const depth = 4 // reaches clusters/NAME-ID/N in data that was set aside
	return renameClosedLogs(fs, path, depth)
}

func renameClosedLogs(fs vfs.FS, path string, depth int) error {
	info, err := fs.Stat(path)
	if diskerr.IsAbsent(err) { // an operator may delete an old copy at any time
		return nil
	}
	if err != nil || !info.IsDir() {
		return err
	}
	names, err := fs.List(path)
	for _, name := range names {
		switch {
		case name == logDir:
			err = errors.Join(err, renameLogUnlessInUse(fs, path))
		case name != stateDir && depth > 0:
			err = errors.Join(err, renameClosedLogs(fs, fs.PathJoin(path, name), depth-1))
		}
	}
	return err
}

func renameLogUnlessInUse(fs vfs.FS, path string) error {
	if vfs.Root(fs) == vfs.Default {
		lock, err := LockToRead(path)
		if errors.Is(err, ErrInUse) { // an operator has started a member on the copy
			return nil
		}
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	return raftlog.RenameSegments(fs, fs.PathJoin(path, logDir))
}
