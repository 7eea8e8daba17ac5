package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ConflictPrefix starts the name under which kvorum conflict keeps the side that was given up.
const ConflictPrefix = "conflict-"

// OldCopy is a data directory inside another one, on which no member starts.
type OldCopy struct {
	// Name is the last element of Path.
	Name, Path string
	// Replaced is set if other data was chosen over this copy, by a recovery or in a conflict. It
	// is not set for a copy that was only moved out of the way, by an operator or by autopilot.
	Replaced bool
	// Superseded is set if a later member of the root has served clients from the data directory.
	Superseded bool

	created time.Time
}

// ListOldCopies returns the copies that a machine's data directory keeps of the root, the most
// recent first. One from "kvorum set-aside --all" also has a ClustersDir, or only that.
func ListOldCopies(fs vfs.FS, path string) ([]OldCopy, error) {
	kept, keptErr := listCopies(fs, fs.PathJoin(path, keptDir), "")
	superseded, supersededErr := readSuperseded(fs, path)
	for i := range kept {
		kept[i].Superseded = slices.Contains(superseded, kept[i].Name)
	}
	recovered, recoveredErr := listCopies(fs, Home(fs, path), RecoveryCopyPrefix)
	err := errors.Join(keptErr, supersededErr, recoveredErr)
	return sortCopies(append(kept, recovered...)), err
}

// ListFormerCopies returns the copies in the directory of a logical cluster, the most recent first.
func ListFormerCopies(fs vfs.FS, clusterDir string) ([]OldCopy, error) {
	former, err := listCopies(fs, clusterDir, FormerCopyPrefix)
	return sortCopies(former), err
}

// listCopies returns the subdirectories of parent whose names start with prefix.
func listCopies(fs vfs.FS, parent, prefix string) (all []OldCopy, err error) {
	names, err := list(fs, parent)
	for _, name := range names {
		if !strings.HasPrefix(name, prefix) || strings.HasSuffix(name, tempSuffix) {
			continue
		}
		path := fs.PathJoin(parent, name)
		info, statErr := fs.Stat(path)
		err = errors.Join(err, statErr)
		if statErr == nil && info.IsDir() {
			replaced := prefix != "" || strings.HasPrefix(name, ConflictPrefix)
			all = append(all, OldCopy{
				Name: name, Path: path, Replaced: replaced, created: info.ModTime(),
			})
		}
	}
	if err != nil {
		return all, fmt.Errorf("failed to look for old copies of the data: %w", err)
	}
	return all, nil
}

func sortCopies(all []OldCopy) []OldCopy {
	slices.SortFunc(all, func(a, b OldCopy) int {
		return cmp.Or(b.created.Compare(a.created), cmp.Compare(b.Name, a.Name))
	})
	return all
}

// OldCopies returns the directories with data that a replacement, a recovery or an operator has set
// aside, followed by more, and their total size. It omits those that it cannot read.
func OldCopies(fs vfs.FS, path, walDir string, more []string) (paths []string, sizeBytes int64) {
	const depth = 12 // reaches the database of a logical cluster
	d := locate(fs, path)
	d.SetLogDir(walDir)
	for _, parent := range append(d.keptRoots(), d.home) {
		names, _ := fs.List(parent)
		for _, name := range slices.Sorted(slices.Values(names)) {
			if parent != d.home || strings.HasPrefix(name, RecoveryCopyPrefix) {
				paths = append(paths, fs.PathJoin(parent, name))
			}
		}
	}
	clusters, _ := fs.List(d.ClustersPath())
	for _, cluster := range slices.Sorted(slices.Values(clusters)) {
		names, _ := fs.List(fs.PathJoin(d.ClustersPath(), cluster))
		for _, name := range slices.Sorted(slices.Values(names)) {
			if strings.HasPrefix(name, FormerCopyPrefix) {
				paths = append(paths, fs.PathJoin(d.ClustersPath(), cluster, name))
			}
		}
	}
	paths = append(paths, more...)
	for _, dir := range paths {
		sizeBytes += treeBytes(fs, dir, depth)
	}
	return paths, sizeBytes
}
