package disk

import "github.com/cockroachdb/pebble/v2/vfs"

// BesideWrites returns fs for the jobs that a member can do without, such as a restore test.
// CheckSpace then denies a job before the member has to limit its writes, through any wrapper of
// the result. databaseBytes returns Headroom.DatabaseBytes, or Unlimited if that is unknown.
func BesideWrites(fs vfs.FS, databaseBytes func() int64) vfs.FS {
	return &besideWrites{fs, databaseBytes}
}

type besideWrites struct {
	vfs.FS
	databaseBytes func() int64
}

// Unwrap implements vfs.FS.
func (b *besideWrites) Unwrap() vfs.FS { return b.FS }

// keptForWrites returns the free space that a job on fs must leave to the member's writes.
func keptForWrites(fs vfs.FS, usage vfs.DiskUsage) int64 {
	for ; fs != nil; fs = fs.Unwrap() {
		if b, ok := fs.(*besideWrites); ok {
			h := HeadroomOf(usage)
			h.DatabaseBytes = min(b.databaseBytes(), h.UsedBytes)
			return h.unimpairedBytes()
		}
	}
	return 0
}
