package datadir

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// Removed reports whether path is the data directory of a member that was removed from its cluster.
func Removed(fs vfs.FS, path string) bool {
	id, err := locate(fs, path).Read()
	return err == nil && id.Removed
}

// Forget deletes the Raft log and the database of a removed member, so that a new member can start
// in its directory. cluster is the ID of the running cluster that the new member joins; the data is
// a redundant replica only if it belongs to that cluster. Files retained from etcd are kept. The
// identity is deleted last, so an interrupted call can be repeated.
func Forget(fs vfs.FS, path string, cluster uint64) error {
	d, err := Open(fs, path)
	if err != nil {
		return err
	}
	id, err := d.Read()
	if err == nil && !id.Removed {
		err = errors.New("its member has not been removed from the cluster")
	}
	if err == nil && id.Cluster != cluster {
		err = fmt.Errorf("%w: it belongs to cluster %x, but the running cluster is %x",
			ErrForeign, id.Cluster, cluster)
	}
	if err == nil {
		_, err = d.LockPair(id, "")
	}
	if err == nil {
		err = errors.Join(d.Reset(), d.removeBootstrapFiles())
	}
	if err == nil {
		err = errors.Join(fs.Remove(d.join(identityFile)), disk.SyncDir(fs, d.home))
	}
	if err = errors.Join(err, d.Close()); err != nil {
		return fmt.Errorf("failed to clear the data directory %s: %w", path, err)
	}
	return nil
}

// removeBootstrapFiles deletes the bootstrap record, which lists the initial members; see
// internal/cluster/bootstrap.
func (d *Dir) removeBootstrapFiles() error {
	names, err := d.fs.List(d.home)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasPrefix(name, bootstrapFile) {
			if err := d.fs.Remove(d.join(name)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// RemoveInPlace durably deletes a directory that cannot be renamed first. If it is a flat data
// directory, no member can start on the part that a crash leaves.
func RemoveInPlace(fs vfs.FS, path string) error {
	if err := fs.RemoveAll(fs.PathJoin(path, identityFile)); err != nil {
		return err
	}
	if err := disk.SyncDir(fs, path); err != nil {
		return err
	}
	return errors.Join(fs.RemoveAll(path), disk.SyncDir(fs, fs.PathDir(path)))
}
