package datadir

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
)

// Copy creates a data directory at to, in the flat layout, with the data of the stopped member at
// from. The caller must hold the lock of from, and must not have opened its database, because
// Pebble deletes files in the background. Database tables never change, so they become hard links
// where possible.
func Copy(fs vfs.FS, from, to string) error {
	id, err := ReadIdentity(fs, from)
	if err != nil {
		return err
	}
	err = Make(fs, to, func(d *Dir) error {
		if err := copyTree(fs, StatePath(fs, from), d.StatePath()); err != nil {
			return err
		}
		if err := copyTree(fs, id.LogPath(fs, from), d.LogPath()); err != nil {
			return err
		}
		id.LogDir, id.Etcd.Files = "", EtcdMoved
		if id.Etcd == (Etcd{Files: EtcdMoved}) {
			id.Etcd = Etcd{}
		}
		return d.Write(id)
	})
	if err != nil {
		return fmt.Errorf("failed to copy %s to %s: %w", from, to,
			errors.Join(err, fs.RemoveAll(to+tempSuffix)))
	}
	return nil
}

func copyTree(fs vfs.FS, from, to string) error {
	names, err := fs.List(from)
	if err != nil {
		return err
	}
	if err := durable.MakeDir(fs, to); err != nil {
		return err
	}
	for _, name := range names {
		if isIgnored(name) {
			continue
		}
		source, target := fs.PathJoin(from, name), fs.PathJoin(to, name)
		info, err := fs.Stat(source)
		switch {
		case err != nil:
		case info.IsDir():
			err = copyTree(fs, source, target)
		case !isTable(name) || fs.Link(source, target) != nil:
			err = copyFile(fs, source, target)
		}
		if err != nil {
			return err
		}
	}
	return durable.SyncDir(fs, to)
}

func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

func copyFile(fs vfs.FS, from, to string) error {
	source, err := fs.Open(from)
	if err != nil {
		return err
	}
	return errors.Join(durable.Replace(fs, to, bufio.NewReader(source)), source.Close())
}

// RemoveRecoveryLeftovers deletes the temporary directory and the incomplete copies of recoveries
// that were interrupted.
func (d *Dir) RemoveRecoveryLeftovers() error {
	names, err := d.fs.List(d.home)
	for _, name := range names {
		if strings.TrimSuffix(name, tempSuffix) == RecoveryScratch ||
			strings.HasPrefix(name, RecoveryCopyPrefix) && strings.HasSuffix(name, tempSuffix) {
			err = errors.Join(err, d.fs.RemoveAll(d.join(name)))
		}
	}
	return err
}

// ClearMarks lets a member start that has been recovered. The marks that it removes describe the
// member's part in the former cluster.
func (d *Dir) ClearMarks() error {
	id, err := d.Read()
	if err != nil {
		return err
	}
	if id.Removed, id.PeerURLs = false, ""; id.ForceNew == ForceNewStarted {
		id.ForceNew = ForceNewDone
	}
	// The new identity file must have the owner of the old one.
	chownLike(d.fs, d.join(identityFile), d.home, lockFile)
	defer chownLike(d.fs, d.join(lockFile), d.home, identityFile)
	return errors.Join(d.fs.RemoveAll(d.copyPath()), durable.SyncDir(d.fs, d.LogPath()),
		d.Write(id))
}

// RestoreOwner gives the files that root has created during a recovery to the owner of the identity
// file, who runs the member. kept is the copy of the previous data, or "".
func (d *Dir) RestoreOwner(kept string) {
	paths := []string{kept, d.LogPath(), d.StatePath(), d.ClustersPath(), d.join(lockFile)}
	for _, path := range paths {
		if path != "" {
			chownLike(d.fs, d.join(identityFile), d.fs.PathDir(path), d.fs.PathBase(path))
		}
	}
}
