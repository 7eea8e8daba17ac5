package datadir

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// Pin returns the file system that a running member must use for this directory. Through it, and
// through d, the member cannot change a volume that is later mounted in the directory's place; see
// disk.Pin.
func (d *Dir) Pin() vfs.FS {
	paths := []string{d.path}
	if d.walDir() != "" {
		paths = append(paths, d.walDir())
	}
	d.fs = disk.Pin(d.fs, paths...)
	return d.fs
}
