package raftlog

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// Exists reports whether dir holds a log. A missing directory is not an error.
func Exists(fs vfs.FS, dir string) (bool, error) {
	files, err := listSegments(fs, dir)
	return len(files) > 0, err
}

// Create durably creates a log in opts.Dir that starts at the given snapshot and has boot number
// opts.FirstBoot. It returns ErrExists if the directory already holds a log.
func Create(opts Options, first Snapshot) (*Log, error) {
	opts, err := opts.validate()
	if err != nil {
		return nil, err
	}
	if err := prepareDir(opts); err != nil {
		return nil, err
	}
	l := &Log{
		opts:   opts,
		boot:   max(1, opts.FirstBoot), // a FirstBoot of 0 means 1
		lowSeq: stubSeq + 1,
		table:  table{maxRecentBytes: opts.CacheBytes},
	}
	l.table.applySnapshot(snapshotRecord{at: entryID{uint64(first.Index), uint64(first.Term)}})
	// The checkpoint carries the snapshot and the boot number, and a segment appears atomically. A
	// crash therefore leaves either the whole new log or none.
	if err := l.addSegment(l.table.checkpoint(l.lowSeq), 0); err != nil {
		return nil, fmt.Errorf("create raft log in %s: %w", opts.Dir, err)
	}
	return l, nil
}

// prepareDir creates the directory and removes any files left by an interrupted Create. It fails if
// the directory holds a log.
func prepareDir(opts Options) error {
	exists, err := Exists(opts.FS, opts.Dir)
	if err != nil {
		return err
	}
	if exists {
		return fmt.Errorf("create raft log: %w: %s; open it, or choose another directory",
			ErrExists, opts.Dir)
	}
	if err := disk.MakeDir(opts.FS, opts.Dir); err != nil {
		return fmt.Errorf("create raft log: create directory %s: %w", opts.Dir, err)
	}
	return removeLeftovers(opts, nil)
}
