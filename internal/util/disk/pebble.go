package disk

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ForPebble wraps fs so that a Pebble database can be opened after any power loss.
//
// Pebble records its current manifest in the name of an empty marker file. It creates a new
// manifest, creates the new marker, removes the old marker, and only then syncs the directory. A
// file system that reorders these steps can be left with a marker for a missing manifest, or with
// no marker. The wrapper syncs the directory before each marker is created or removed.
//
// The wrapper also hides a failure to measure the free space. Pebble uses that figure only for
// tuning, but would report the failure like a failed flush. Failed reads are repeated, because an
// unreadable table counts as corrupt.
func ForPebble(fs vfs.FS) vfs.FS { return orderedFS{Rereading(fs)} }

type orderedFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (o orderedFS) Unwrap() vfs.FS { return o.FS }

// GetDiskUsage implements vfs.FS.
func (o orderedFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := Usage(o.FS, path)
	if err != nil {
		return usage, vfs.ErrUnsupported // Pebble keeps the previous figure
	}
	return usage, nil
}

// Create implements vfs.FS.
func (o orderedFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := o.syncBeforeMarker(path); err != nil {
		return nil, err
	}
	return o.FS.Create(path, category)
}

// Remove implements vfs.FS.
func (o orderedFS) Remove(path string) error {
	if err := o.syncBeforeMarker(path); err != nil {
		return err
	}
	return o.FS.Remove(path)
}

func (o orderedFS) syncBeforeMarker(path string) error {
	if !strings.HasPrefix(o.PathBase(path), "marker.") {
		return nil
	}
	return SyncDir(o.FS, o.PathDir(path))
}
