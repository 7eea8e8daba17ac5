package disk

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/osfile"
)

// ResolveIn is like osfile.Resolve for a path in fs. Only the system's file system has a working
// directory.
func ResolveIn(fs vfs.FS, path string) string {
	if vfs.Root(fs) != vfs.Default {
		return path
	}
	return osfile.Resolve(path)
}
