package migration

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

const (
	databaseFile = "db"
	// retainedDir is the subdirectory, of member/snap and of the WAL directory, in which
	// etcd's files are kept once they are outdated.
	retainedDir = "etcd-before-migration"
)

// etcdFiles is a pair of directories that may contain the files of an etcd member.
type etcdFiles struct {
	fs        vfs.FS
	snap, wal string
}

// liveFiles returns the directories that etcd uses. logDir is --wal-dir, or empty.
func liveFiles(fs vfs.FS, path, logDir string) etcdFiles {
	return etcdFiles{fs, datadir.SnapDir(fs, path), datadir.WALDir(fs, path, logDir)}
}

// retained returns the directories to which the live files f are moved.
func (f etcdFiles) retained() etcdFiles {
	return etcdFiles{f.fs, f.fs.PathJoin(f.snap, retainedDir), f.fs.PathJoin(f.wal, retainedDir)}
}

func (f etcdFiles) database() string { return f.fs.PathJoin(f.snap, databaseFile) }

func (f etcdFiles) open() (*etcddir.Directory, error) {
	return etcddir.OpenFiles(f.fs, f.snap, f.wal)
}

// listing is the content of an etcdFiles. Files that etcd did not write are not listed, and
// are therefore never moved or deleted.
type listing struct {
	// database is set if db is etcd's file; guard is set if it is a placeholder.
	database, guard bool
	// snap and wal are the names of the other files with data.
	snap, wal []string
	// snapTemp and walTemp are the names of temporary files.
	snapTemp, walTemp []string
}

func (l listing) hasData() bool { return l.database || len(l.snap)+len(l.wal) > 0 }

func (f etcdFiles) list() (l listing, err error) {
	snap, err1 := listDir(f.fs, f.snap)
	wal, err2 := listDir(f.fs, f.wal)
	if err := errors.Join(err1, err2); err != nil {
		return l, err
	}
	for _, name := range snap {
		switch {
		case name == databaseFile:
			if l.guard, err = datadir.IsGuard(f.fs, f.database()); err != nil {
				return l, err
			}
			l.database = !l.guard
		case strings.HasSuffix(name, ".snap"), strings.HasSuffix(name, ".snap.db"):
			l.snap = append(l.snap, name)
		case strings.HasPrefix(name, "db.tmp"), strings.HasSuffix(name, ".snap.broken"):
			l.snapTemp = append(l.snapTemp, name)
		}
	}
	for _, name := range wal {
		switch {
		case strings.HasSuffix(name, ".wal") && name != datadir.GuardWAL:
			l.wal = append(l.wal, name)
		case name == "0.tmp", name == "1.tmp", strings.HasSuffix(name, ".wal.broken"):
			l.walTemp = append(l.walTemp, name)
		}
	}
	return l, nil
}

// paths returns the listed files other than the database.
func (f etcdFiles) paths(l listing) (snap, wal []string) {
	return joinAll(f.fs, f.snap, slices.Concat(l.snap, l.snapTemp)),
		joinAll(f.fs, f.wal, slices.Concat(l.wal, l.walTemp))
}

// checkNoStrays rejects etcd files in a directory that should contain only Kvorum's data. They are
// most likely a backup, which must not be ignored.
func (f etcdFiles) checkNoStrays(path string, l listing) error {
	strays := slices.Concat(joinAll(f.fs, f.snap, l.snap), joinAll(f.fs, f.wal, l.wal))
	if l.database {
		strays = slices.Insert(strays, 0, f.database())
	}
	if l.guard { // "cp backup.db member/snap/db" copies into the directory
		names, err := listDir(f.fs, f.database())
		if err != nil {
			return err
		}
		strays = append(strays, joinAll(f.fs, f.database(), slices.DeleteFunc(names,
			func(n string) bool { return strings.HasPrefix(n, datadir.GuardNote) }))...)
	}
	if len(strays) == 0 {
		return nil
	}
	return fmt.Errorf("data directory %s: %w: %s. To restore a backup, replace the whole member "+
		"directory with the one that \"etcdutl snapshot restore\" creates; to continue with the "+
		"current data, move these files out of the directory", path, ErrEtcdRan,
		strings.Join(strays, ", "))
}

// isUnused reports whether the files are only the empty database that etcd leaves behind
// when its first start fails.
func (f etcdFiles) isUnused(l listing) bool {
	if !l.database || len(l.snap)+len(l.wal) > 0 {
		return false
	}
	file, err := f.fs.Open(f.database())
	if err != nil {
		return false
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return err == nil
	}
	db, err := etcdsnap.NewReader(f.database(), file, info.Size(), true)
	return err == nil && db.IsEmpty()
}

// removeUnused deletes a database for which isUnused is true.
func (f etcdFiles) removeUnused() error {
	lock, err := etcddir.Lock(f.fs, f.database())
	if err != nil {
		return err
	}
	return errors.Join(lock.Close(), f.fs.Remove(f.database()))
}

// HasEtcdData reports whether a data directory contains an etcd member that has started. Files that
// cannot be read count as data; Target.Prepare reports the error.
func HasEtcdData(fs vfs.FS, path string) bool {
	found, err := FindEtcdData(fs, path)
	return found || err != nil
}

// FindEtcdData is like HasEtcdData, but returns the error if the directory cannot be listed.
func FindEtcdData(fs vfs.FS, path string) (bool, error) {
	files := liveFiles(fs, path, "")
	l, err := files.list()
	return err == nil && l.hasData() && !files.isUnused(l), err
}

// listDir returns the sorted names in a directory, or none if it does not exist.
func listDir(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if diskerr.IsAbsent(err) {
		return nil, nil
	}
	slices.Sort(names)
	return names, err
}

func joinAll(fs vfs.FS, dir string, names []string) (paths []string) {
	for _, name := range names {
		paths = append(paths, fs.PathJoin(dir, name))
	}
	return paths
}
