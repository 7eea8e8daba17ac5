package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// setAsidePrefix, followed by the time, names the subdirectories of keptDir that SetAside creates.
const setAsidePrefix = "set-aside-"

// UnconfirmedFile is in ClustersDir from SetAside until the machine has received a current catalog.
// A recovery on other machines may have superseded its logical clusters.
const UnconfirmedFile = "UNCONFIRMED"

// SetAside makes room for a restore or a new member. It moves the root's files as Keep does and, if
// all is set, the logical clusters, which must not be running. It returns the new location, or ""
// if there was nothing to move. Another call completes an interrupted one.
func SetAside(fs vfs.FS, path, walDir string, all bool, now time.Time) (kept string, err error) {
	d := locate(fs, path)
	d.SetLogDir(walDir)
	// Without an identity, directories named "log" and "state" may be those of another program.
	// checkEmpty then rejects the directory, also if they are unreadable for this user.
	hasLog, logErr := locate(fs, path).HasLog()
	hasDatabase, databaseErr := d.hasDatabase()
	unfinished, unfinishedErr := d.unfinished()
	err = errors.Join(d.layoutErr, logErr, databaseErr, unfinishedErr)
	if diskerr.IsTemporary(err) {
		return "", err
	}
	hasRoot := !absent(fs, d.join(identityFile)) || hasLog || hasDatabase || unfinished != nil
	if !hasRoot && !absent(fs, path) {
		if err := d.checkEmpty(); err != nil {
			return "", err
		}
	}
	completed := ""
	if !hasRoot {
		completed, err = completeKeptCopy(fs, path, walDir)
		if err != nil {
			return "", err
		}
		hasRoot, err = HasOrphanedLog(fs, path, walDir)
		if err != nil {
			return "", err
		}
	}
	kept, err = FindSetAside(fs, path)
	if err != nil {
		return "", err
	}
	superseded, err := readSuperseded(fs, path)
	if err != nil {
		return "", err
	}
	if hasRoot && slices.Contains(superseded, fs.PathBase(kept)) {
		kept = "" // a member has run since, so this is no repetition of an interrupted call
	}
	clustersInTransit := kept != "" && !absent(fs, fs.PathJoin(kept, ClustersDir+movingSuffix))
	movesClusters := all && (d.hasClusters() || clustersInTransit)
	if !hasRoot && !d.mixed && !movesClusters {
		return completed, nil
	}
	id, _ := ReadIdentity(disk.Rereading(fs), path) // Verify reports the error
	_, damage := Verify(disk.Rereading(fs), path, cmp.Or(id.LogDir, walDir))
	if interrupted := damage != nil && absent(fs, fs.PathJoin(kept, identityFile)); kept == "" ||
		hasRoot && !interrupted {
		kept = fs.PathJoin(path, keptDir, setAsidePrefix+now.UTC().Format("20060102T150405.000Z"))
	}
	defer chownLike(fs, path, path, keptDir, lockFile, "member")
	name := fs.PathBase(kept)
	if !all {
		err = MarkUnconfirmed(fs, path)
	}
	if err == nil && hasRoot {
		_, err = Keep(fs, path, walDir, name)
	}
	if err == nil && unfinished != nil {
		err = MoveTree(fs, d.join(unfinishedDir), fs.PathJoin(kept, unfinishedDir))
	}
	if err == nil && d.mixed { // a restore creates the flat layout
		_, err = KeepEtcd(fs, path, name)
	}
	if err == nil && movesClusters {
		err = d.keepClusters(name)
	}
	return kept, err
}

// MarkUnconfirmed creates UnconfirmedFile if the data directory holds logical clusters.
func MarkUnconfirmed(fs vfs.FS, path string) error {
	marker := fs.PathJoin(path, ClustersDir, UnconfirmedFile)
	if !flat(fs, path).hasClusters() {
		return nil
	}
	defer chownLike(fs, path, fs.PathDir(marker), UnconfirmedFile)
	return createIfAbsent(fs, marker, "")
}

// LastSetAside returns the location of the files that SetAside has moved last, or "".
func LastSetAside(fs vfs.FS, path string) string {
	kept, _ := FindSetAside(disk.Rereading(fs), path)
	return kept
}

// FindSetAside is like LastSetAside, for a caller that needs to know that there are no such files.
func FindSetAside(fs vfs.FS, path string) (string, error) {
	names, err := list(fs, fs.PathJoin(path, keptDir))
	if err != nil {
		return "", fmt.Errorf("failed to look for data that was set aside: %w", err)
	}
	for _, name := range slices.Backward(slices.Sorted(slices.Values(names))) {
		if strings.HasPrefix(name, setAsidePrefix) {
			return fs.PathJoin(path, keptDir, name), nil
		}
	}
	return "", nil
}

// HowToEmpty returns a sentence to append to an error whose remedy is an empty data directory, or
// "" if the directory holds no logical clusters.
func HowToEmpty(fs vfs.FS, path string) string {
	if !flat(fs, path).hasClusters() {
		return ""
	}
	return fmt.Sprintf(". The data directory also holds logical clusters, so empty it only with "+
		"\"kvorum set-aside %s\", which keeps them", path)
}

// hasClusters reports whether the directory holds logical clusters, or may do so.
func (d *Dir) hasClusters() bool {
	found, err := diskerr.Reread(func() (bool, error) {
		return d.hasFiles(d.fs.PathJoin(d.path, ClustersDir))
	})
	return found || err != nil
}

// keepClusters moves the logical clusters, as a whole unless they have their own file system.
func (d *Dir) keepClusters(name string) error {
	from := d.fs.PathJoin(d.path, ClustersDir)
	if !isLink(d.fs, from) {
		err := MoveTree(d.fs, from, d.fs.PathJoin(d.path, keptDir, name, ClustersDir))
		if !errors.Is(err, syscall.EXDEV) && !errors.Is(err, syscall.EBUSY) {
			return err
		}
	}
	return d.keepFiles(from, name, ClustersDir, func(n string) bool { return !isIgnored(n) })
}
