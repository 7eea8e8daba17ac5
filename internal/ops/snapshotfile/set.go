package snapshotfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// A backup of all stores is a directory of ordinary snapshot files. The root's file has the
// catalog, and so determines which others must exist.
//
//	root.db
//	clusters/NAME-ID.db

// RootFile returns the path of the root's snapshot in a directory.
func RootFile(dir string) string { return filepath.Join(dir, "root.db") }

// ClusterFile returns the path of a logical cluster's snapshot in a directory.
func ClusterFile(dir string, e *logical.Entry) string {
	return filepath.Join(dir, datadir.ClustersDir, e.BackupName()+".db")
}

// IsSet reports whether path is a directory of snapshots.
func IsSet(path string) bool {
	_, err := disk.Rereading(vfs.Default).Stat(RootFile(path))
	return err == nil
}

// Clusters returns the active logical clusters that a root's snapshot lists.
func Clusters(path string) ([]*logical.Entry, error) {
	r, done, err := Open(path, true)
	if err != nil {
		return nil, err
	}
	defer done()
	features, err := r.Features()
	if err != nil {
		return nil, err
	}
	entries, err := logical.Entries(features.Catalog)
	return slices.DeleteFunc(entries, func(e *logical.Entry) bool { return !e.Active() }), err
}

// CreateSet calls fill with a temporary directory, and renames that to dir if fill succeeds.
func CreateSet(dir string, fill func(temp string) error) error {
	dir = filepath.Clean(dir)
	if _, err := os.Lstat(dir); err == nil {
		return usage.Errorf("%s already exists: specify a new directory", dir)
	} else if diskerr.IsTemporary(err) {
		return err
	}
	temp := dir + partSuffix + rand.Text()
	if err := os.Mkdir(temp, 0o700); err != nil {
		return fmt.Errorf("cannot create %s: %w", dir, errors.Unwrap(err))
	}
	err := disk.MakeDir(vfs.Default, filepath.Join(temp, datadir.ClustersDir))
	if err == nil {
		err = fill(temp)
	}
	if err == nil {
		err = disk.Rename(vfs.Default, temp, dir)
	}
	return errors.Join(err, os.RemoveAll(temp))
}
