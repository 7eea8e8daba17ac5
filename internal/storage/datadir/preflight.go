package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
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
		_, err = d.locateLog(id, walDir)
	case err == nil && walDir != "" && (id.Etcd == Etcd{} || id.Etcd.Files == EtcdMoved) &&
		absent(fs, id.LogPath(fs, path)): // its disk may not be mounted
		_, err = Verify(fs, path, walDir)
	case err == nil && id.Complete && walDir != "":
		_, err = d.locateLog(id, walDir)
	}
	if err != nil {
		return id, err
	}
	d.SetLogDir(walDir)
	return id, cmp.Or(CheckCreate(fs, d.home), CheckCreate(fs, d.StatePath()),
		CheckCreate(fs, d.LogPath()))
}

// CheckCreate tests that files can be written in dir or, if it is missing, that it can be created.
func CheckCreate(fs vfs.FS, dir string) error {
	existing := dir
	for absent(fs, existing) && fs.PathDir(existing) != existing {
		existing = fs.PathDir(existing)
	}
	err := checkWritable(fs, existing)
	if err != nil && existing != dir {
		return fmt.Errorf("%s does not exist, and a test write failed above it: %w: mount its "+
			"disk, or create it for the member's user", dir, err)
	}
	if err != nil {
		return fmt.Errorf("a test write failed: %w", err)
	}
	if IsFull(fs, existing) {
		return fmt.Errorf("the disk of %s has less than %d MiB of free space", existing,
			minStartBytes>>20)
	}
	return nil
}

// IsFull reports whether the disk of dir is known to lack the space for a segment of the Raft log.
func IsFull(fs vfs.FS, dir string) bool {
	usage, err := disk.Usage(fs, dir)
	return err == nil && usage.AvailBytes < minStartBytes
}
