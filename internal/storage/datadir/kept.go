package datadir

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// keptDir holds the files of members that autopilot replaced, one subdirectory for each
// replacement. It is inside the data directory, which may be a mount point, and its leading dot
// makes a new member ignore it.
const keptDir = ".autopilot"

// Keep moves a member's files into the subdirectory name of keptDir, so that a new member can start
// in the directory. It returns that subdirectory, or "" if there was nothing to move. It deletes
// nothing. Files on another file system are moved into a keptDir next to them. A Raft log in walDir
// that belongs to another directory or member stays in place.
//
// The database is moved first and the identity last. After an interruption, Verify therefore
// reports damage, the old member cannot start with part of its Raft log, and a second call with the
// same name completes the move.
func Keep(fs vfs.FS, path, walDir, name string) (kept string, err error) {
	d, err := OpenDamaged(fs, path, walDir)
	if err != nil {
		return "", err
	}
	defer d.Close()
	log, err := d.examineLog(walDir)
	if err != nil {
		return "", err
	}
	if log.IsForeign() {
		d.SetLogDir("")
	}
	kept = fs.PathJoin(path, keptDir, name)
	all := func(n string) bool { return !isIgnored(n) }
	for _, step := range []struct {
		from, to string
		selects  func(string) bool
	}{
		{d.StatePath(), stateDir, all},
		{d.LogPath(), logDir, all},
		{d.home, "", func(n string) bool { return strings.HasPrefix(n, bootstrapFile) }},
	} {
		if err := d.keepFiles(step.from, name, step.to, step.selects); err != nil {
			return "", fmt.Errorf("failed to move the files in %s to %s: %w", step.from, kept, err)
		}
	}
	if err := d.keepIdentity(kept, name); err != nil {
		return "", fmt.Errorf("failed to move the identity in %s to %s: %w", d.home, kept, err)
	}
	d.chownKept()
	for _, root := range d.keptRoots() {
		if kept = fs.PathJoin(root, name); !absent(fs, kept) {
			return kept, nil
		}
	}
	return "", nil
}

// chownKept gives the kept files to the owner of d, because an operator may have acted as root.
func (d *Dir) chownKept() {
	for _, root := range d.keptRoots() {
		chownLike(d.fs, d.path, d.fs.PathDir(root), keptDir)
	}
}

// examineLog returns the relation of d, which may have lost its identity, to the log in walDir.
func (d *Dir) examineLog(walDir string) (Pairing, error) {
	if walDir == "" {
		return Paired, nil
	}
	id, err := d.Read()
	if diskerr.IsTemporary(err) {
		return "", err
	}
	pair, err := examinePair(d.fs, d.path, id, walDir)
	return pair.Pairing, err
}

// KeepEtcd is like Keep, for an etcd member without --wal-dir. It moves member/ as a whole.
func KeepEtcd(fs vfs.FS, path, name string) (kept string, err error) {
	kept, fileGuard := fs.PathJoin(path, keptDir, name), !absent(fs, fileGuardPath(fs, path))
	err = MoveTree(fs, fs.PathJoin(path, "member"), fs.PathJoin(kept, "member"))
	if err == nil && fileGuard {
		err = UseFileGuard(fs, path)
	}
	return kept, err
}

// keepIdentity moves the identity file. The kept one names the kept Raft log instead of the
// --wal-dir, which the next member uses.
func (d *Dir) keepIdentity(kept, name string) error {
	id, err := d.Read()
	if diskerr.IsTemporary(err) { // moved as it is, the file could name the next member's Raft log
		return err
	}
	if err != nil || id.LogDir == "" {
		return d.keepFiles(d.home, name, "", func(n string) bool { return n == identityFile })
	}
	id.LogDir = d.keptLogDir(id, kept, name)
	if err := disk.MakeDir(d.fs, kept); err != nil {
		return err
	}
	if err := flat(d.fs, kept).Write(id); err != nil {
		return err
	}
	return errors.Join(d.fs.Remove(d.join(identityFile)), disk.SyncDir(d.fs, d.home))
}

// keptLogDir returns the LogDir for the identity of a kept copy, whose files have been moved.
func (d *Dir) keptLogDir(id Identity, kept, name string) string {
	switch onLogDisk := d.logDirOfKept(name); {
	case !absent(d.fs, onLogDisk):
		return onLogDisk
	case id.LogToken != "" && absent(d.fs, d.fs.PathJoin(kept, logDir)):
		// The log was not moved, perhaps because its disk is not mounted. The copy still names it,
		// and the token keeps the copy from using the next member's log instead.
		return id.LogDir
	}
	return ""
}

// logDirOfKept returns the directory in which a --wal-dir on another file system keeps a log.
func (d *Dir) logDirOfKept(name string) string {
	return d.fs.PathJoin(d.LogPath(), keptDir, name)
}

// keepFiles moves the selected entries of from, which may itself be a mount point.
func (d *Dir) keepFiles(from, name, to string, selects func(string) bool) error {
	names, err := d.fs.List(from)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, n := range names {
		if !selects(n) {
			continue
		}
		file := d.fs.PathJoin(from, n)
		err := MoveTree(d.fs, file, d.fs.PathJoin(d.path, keptDir, name, to, n))
		if errors.Is(err, syscall.EXDEV) {
			local := d.fs.PathJoin(from, keptDir, name)
			if from == d.log { // the layout of a --wal-dir; see keptLogDir
				local = d.fs.PathJoin(local, logDir)
			}
			err = MoveTree(d.fs, file, d.fs.PathJoin(local, n))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keptRoots returns the directories in which Keep may have put files.
func (d *Dir) keptRoots() (roots []string) {
	for _, dir := range []string{d.path, d.StatePath(), d.LogPath(), d.home} {
		if root := d.fs.PathJoin(dir, keptDir); !slices.Contains(roots, root) {
			roots = append(roots, root)
		}
	}
	return roots
}

// Kept is the set of files that one call of Keep moved.
type Kept struct {
	Name string
	// Paths has one directory for each file system.
	Paths     []string
	SizeBytes int64
}

// ListKept returns the kept files of a data directory.
func ListKept(fs vfs.FS, path, walDir string) (all []Kept, err error) {
	d := locate(fs, path)
	d.SetLogDir(walDir)
	for _, root := range d.keptRoots() {
		names, err := fs.List(root)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, name := range names {
			dir := fs.PathJoin(root, name)
			i := slices.IndexFunc(all, func(k Kept) bool { return k.Name == name })
			if i < 0 {
				i, all = len(all), append(all, Kept{Name: name})
			}
			all[i].Paths = append(all[i].Paths, dir)
			all[i].SizeBytes += treeBytes(fs, dir, emptyDepth+1)
		}
	}
	return all, nil
}

// MemberBytes returns the size of the readable files of a member's database and Raft log.
func MemberBytes(fs vfs.FS, dataDir string, id Identity) int64 {
	return treeBytes(fs, StatePath(fs, dataDir), emptyDepth) +
		treeBytes(fs, id.LogPath(fs, dataDir), emptyDepth)
}

// treeBytes returns the size of the readable files at or below path.
func treeBytes(fs vfs.FS, path string, depth int) (total int64) {
	info, err := fs.Stat(path)
	if err != nil || depth == 0 {
		return 0
	}
	if !info.IsDir() {
		return info.Size()
	}
	names, _ := fs.List(path)
	for _, name := range names {
		total += treeBytes(fs, fs.PathJoin(path, name), depth-1)
	}
	return total
}
