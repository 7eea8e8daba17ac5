package datadir

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// minStartBytes is the disk space that a start may need for a new segment of the Raft log.
const minStartBytes = 16 << 20

// Preflight returns an error if a member could not start in a directory, which may be in use or not
// exist yet. It takes no lock, and leaves nothing behind. walDir is --wal-dir, or empty. The
// identity is zero if the directory has none.
func Preflight(fs vfs.FS, path, walDir string) (Identity, error) {
	d := locate(fs, path)
	id, err := d.Read()
	switch {
	case errors.Is(err, os.ErrNotExist):
		id, err = Verify(fs, path, walDir)
	case err == nil && id.Complete && id.LogDir != walDir:
		_, err = d.locateLog(&id, walDir)
	}
	if err != nil {
		return id, err
	}
	d.SetLogDir(walDir)
	for _, dir := range []string{d.home, d.StatePath(), d.LogPath()} {
		for absent(fs, dir) && fs.PathDir(dir) != dir { // the start creates it
			dir = fs.PathDir(dir)
		}
		if err := d.checkWritable(dir); err != nil {
			return id, fmt.Errorf("a test write failed: %w", err)
		}
		disk, err := fs.GetDiskUsage(dir)
		if err == nil && disk.TotalBytes > 0 && disk.AvailBytes < minStartBytes {
			return id, fmt.Errorf("the disk of %s has less than %d MiB of free space", dir,
				minStartBytes>>20)
		}
	}
	return id, nil
}
