package store

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// dirSyncGuard passes a failed sync of the database's directory to Options.Fatal. Pebble would
// panic instead if it has just moved a marker, possibly on its own goroutine, and so end every
// member in the process. A failure on the goroutine of pebbledb.Open is returned as an error.
type dirSyncGuard struct {
	vfs.FS
	logger pebbleLogger
	// Pebble's own goroutines run once the database is open, and for one flush before that.
	open, flushing atomic.Bool
}

// watchFlushes wraps FlushBegin and FlushEnd of l, which must be set, so that they update
// g.flushing. It returns l.
func (g *dirSyncGuard) watchFlushes(l *pebble.EventListener) *pebble.EventListener {
	flushBegin := l.FlushBegin
	flushEnd := l.FlushEnd
	l.FlushBegin = func(info pebble.FlushInfo) {
		g.flushing.Store(true)
		flushBegin(info)
	}
	l.FlushEnd = func(info pebble.FlushInfo) {
		g.flushing.Store(false)
		flushEnd(info)
	}
	return l
}

// Unwrap implements vfs.FS.
func (g *dirSyncGuard) Unwrap() vfs.FS { return g.FS }

// OpenDir implements vfs.FS.
func (g *dirSyncGuard) OpenDir(name string) (vfs.File, error) {
	dir, err := g.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return guardedDir{dir, g}, nil
}

// guardedDir is a directory that a dirSyncGuard has opened.
type guardedDir struct {
	vfs.File
	guard *dirSyncGuard
}

// Sync implements vfs.File.
func (d guardedDir) Sync() error {
	err := d.File.Sync()
	mayBeInBackground := d.guard.open.Load() || d.guard.flushing.Load()
	if err != nil && mayBeInBackground {
		d.guard.logger.Fatalf("failed to sync the directory: %v", err)
	}
	return err
}
