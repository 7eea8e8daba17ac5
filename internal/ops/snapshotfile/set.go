package snapshotfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kvorum/kvorum/internal/storage/clusterlist"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// A backup of all stores is a directory of ordinary snapshot files. The root's file has the
// catalog, and so determines which others must exist.
//
//	root.db
//	clusters/NAME-ID.db

const clustersDir = "clusters"

// RootFile returns the path of the root's snapshot in a directory.
func RootFile(dir string) string { return filepath.Join(dir, "root.db") }

// ClusterFile returns the path of a logical cluster's snapshot in a directory.
func ClusterFile(dir string, name string, id uint64) string {
	return filepath.Join(dir, clustersDir, clusterlist.DirName(name, id)+".db")
}

// IsSet reports whether path is a directory of snapshots.
func IsSet(path string) bool {
	_, err := diskerr.Reread(func() (os.FileInfo, error) { return os.Stat(RootFile(path)) })
	return err == nil
}

// Clusters returns the active logical clusters that a root's snapshot lists.
func Clusters(path string) ([]clusterlist.Cluster, error) {
	r, done, err := Open(path, true)
	if err != nil {
		return nil, err
	}
	defer done()
	features, err := r.Features()
	if err != nil {
		return nil, err
	}
	return clusterlist.Active(features.Catalog)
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
	// Saving the root's file syncs temp, and with it this directory.
	err := os.Mkdir(filepath.Join(temp, clustersDir), 0o700)
	if err == nil {
		err = fill(temp)
	}
	if err == nil {
		err = osfile.Rename(temp, dir)
	}
	return errors.Join(err, os.RemoveAll(temp))
}
