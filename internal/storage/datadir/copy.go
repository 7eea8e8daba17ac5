package datadir

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// Copy creates a data directory at to, in the flat layout, with the data of the stopped member at
// from. The caller must hold the lock of from, and must not have opened its database, because
// Pebble deletes files in the background. Database tables never change, so they become hard links
// where possible. walDir is as for FindPair.
func Copy(fs vfs.FS, from, walDir, to string) error {
	id, err := ReadIdentity(fs, from)
	if err != nil {
		return err
	}
	pair, err := FindPair(fs, from, id, walDir)
	if err := cmp.Or(err, pair.CheckRead()); err != nil {
		return err
	}
	return copier{fs: fs}.member(pair.Identity, from, to)
}

// CopyReadable is like Copy, but omits files that are lost, and fills unreadable pages with zeros.
// id is the result of LockPair.
func CopyReadable(fs vfs.FS, id Identity, from, to string) error {
	fs = disk.Rereading(fs)
	// The first attempt omits nothing, so that a brief outage loses no file.
	if err := (copier{fs: fs}).member(id, from, to); !diskerr.IsLost(err) || !absent(fs, to) {
		return err
	}
	return copier{fs: fs, tolerant: true}.member(id, from, to)
}

type copier struct {
	fs       vfs.FS
	tolerant bool
}

func (c copier) member(id Identity, from, to string) error {
	fs := c.fs
	err := Make(fs, to, func(d *Dir) error {
		if err := c.tree(StatePath(fs, from), d.StatePath()); err != nil {
			return err
		}
		if err := c.tree(id.LogPath(fs, from), d.LogPath()); err != nil {
			return err
		}
		id.LogDir, id.LogToken, id.NextLogToken = "", "", ""
		id.Etcd.Files = EtcdMoved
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

func (c copier) tree(from, to string) error {
	fs := c.fs
	names, err := fs.List(from)
	if err != nil {
		return c.sourceError(err)
	}
	if err := disk.MakeDir(fs, to); err != nil {
		return err
	}
	for _, name := range names {
		if isIgnored(name) || name == ownerFile { // the copy of a log has another owner
			continue
		}
		source, target := fs.PathJoin(from, name), fs.PathJoin(to, name)
		info, err := fs.Stat(source)
		switch {
		case err != nil:
			err = c.sourceError(err)
		case info.IsDir():
			err = c.tree(source, target)
		case !isTable(name) || fs.Link(source, target) != nil:
			err = c.file(source, target)
		}
		if err != nil {
			return err
		}
	}
	return disk.SyncDir(fs, to)
}

func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

func (c copier) file(from, to string) error {
	source, err := c.fs.Open(from)
	if err != nil {
		return c.sourceError(err)
	}
	defer source.Close()
	var content io.Reader = source
	if c.tolerant {
		if content, err = disk.Readable(source); err != nil {
			return err
		}
	}
	return disk.Replace(c.fs, to, bufio.NewReader(content))
}

// sourceError returns nil if the copy continues without a source that has failed with err.
func (c copier) sourceError(err error) error {
	if c.tolerant && diskerr.IsLost(err) {
		return nil
	}
	return err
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
// member's part in the former cluster. It also renews the token of a separate Raft log, because the
// recovery has written to it.
func (d *Dir) ClearMarks(id Identity) error {
	if id.Removed, id.PeerURLs = false, ""; id.ForceNew == ForceNewStarted {
		id.ForceNew = ForceNewDone
	}
	// The new identity file must have the owner of the old one.
	chownLike(d.fs, d.join(identityFile), d.home, lockFile)
	defer chownLike(d.fs, d.join(lockFile), d.home, identityFile, tokenCopyFile)
	err := errors.Join(d.fs.RemoveAll(d.copyPath()), disk.SyncDir(d.fs, d.LogPath()),
		d.Write(id))
	if err != nil || id.LogDir == "" {
		return err
	}
	owner, err := readOwner(d.fs, d.LogPath())
	if err != nil && !errors.Is(err, errCorruptOwner) {
		return err
	}
	owner.UnpairedBoot = 0 // a salvage may have replaced the log, whose boot numbers start again
	return d.renewToken(&id, owner)
}

// RestoreOwner gives the files that root has created during a recovery to the owner of the identity
// file, who runs the member. kept is the copy of the previous data, or "".
func (d *Dir) RestoreOwner(kept string) {
	paths := []string{kept, d.LogPath(), d.StatePath(), d.ClustersPath(), d.join(lockFile)}
	like := d.join(identityFile)
	if absent(d.fs, like) {
		like = d.home
	}
	for _, path := range paths {
		if path != "" {
			chownLike(d.fs, like, d.fs.PathDir(path), d.fs.PathBase(path))
		}
	}
}
