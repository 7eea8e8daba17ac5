package raftlog

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// renameSegments implements Options.RenameSegments. Either name is valid, so a failure is only
// logged. Windows cannot rename an open file, and a full disk has no space for the stub.
func (l *Log) renameSegments() {
	if l.triedRename || l.opts.RenameSegments == nil {
		return
	}
	wanted := l.opts.RenameSegments()
	if !wanted {
		return
	}
	l.triedRename = true // a failure is not retried until the log is opened again
	renameErr := l.renameOpenSegments()
	syncErr := disk.SyncDir(l.opts.FS, l.opts.Dir) // some renames may have succeeded
	if err := errors.Join(renameErr, syncErr); err != nil {
		l.opts.Logger.Warn("failed to rename the Raft log segments; exclude them from "+
			"any cleanup of *.log files", "error", err)
	}
}

// renameOpenSegments writes the stub and renames the segments. It stops at the first failure.
func (l *Log) renameOpenSegments() error {
	// The stub comes first, so that release 0.4.0 never sees renamed segments without it.
	if err := writeStub(l.opts.FS, l.opts.Dir); err != nil {
		return err
	}
	l.hasStub = true
	// Readers are excluded, because Scrub opens segments by their paths.
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	for _, s := range l.segments {
		if !strings.HasSuffix(s.path, segmentSuffix) {
			continue
		}
		if err := l.opts.FS.Rename(s.path, renamedPath(s.path)); err != nil {
			return err
		}
		s.path = renamedPath(s.path)
	}
	return nil
}

// RenameSegments gives the segments of the closed log in dir the names that Options.RenameSegments
// describes. It writes nothing if they have those names, or if there is no log. The log remains
// valid after a failure or a crash.
func RenameSegments(fs vfs.FS, dir string) error {
	files, err := listSegments(fs, dir)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f segmentFile) bool {
		return strings.HasSuffix(f.path, renamedSuffix)
	})
	if len(files) == 0 {
		return nil
	}
	if err := writeStub(fs, dir); err != nil {
		return err
	}
	for _, f := range files {
		if err := fs.Rename(f.path, renamedPath(f.path)); err != nil {
			return err
		}
	}
	return disk.SyncDir(fs, dir)
}

// writeStub creates the file with stubSeq, unless it exists.
func writeStub(fs vfs.FS, dir string) error {
	stub := fs.PathJoin(dir, segmentName(stubSeq))
	exists, err := disk.Exists(fs, stub)
	if err != nil {
		return err
	}
	if exists {
		return nil
	}
	header := segmentHeader{version: formatVersion + 1}
	return disk.Replace(fs, stub, bytes.NewReader(header.encode()))
}
