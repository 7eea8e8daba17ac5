package snapshotfile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/hostbackup"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// A job that saves to the same file every night has one backup. If its cluster has lost its disks
// and has started empty, the next run must not destroy that backup. It must not fail either,
// because scripts also reuse a file for several clusters. So the old file gets another name.

// keptSuffix follows the name of a file that was kept. The ID of its cluster comes next.
const keptSuffix = ".kept-"

// maxKeptFiles limits the files that are kept for one path. A job that saves several clusters to
// one file in turn would otherwise fill its volume.
const maxKeptFiles = 3

// keptName matches the rest of the name of a kept file; see reserveName.
var keptName = textutil.Regexp(`^[0-9a-f]+(-[0-9]+)?$`)

// Kept describes an existing file that a save has renamed instead of replacing it.
type Kept struct {
	File   string `json:"file"`
	Reason string `json:"reason"`
	// Deleted is the file that was kept earlier and has made room for File, if any.
	Deleted string `json:"deleted,omitempty"`
}

// position is the state of a cluster in a snapshot file.
type position struct {
	// cluster is 0 in the files of etcd and of releases up to 0.3.0.
	cluster uint64
	// revision is 0 in the files of package host.
	revision int64
	index    uint64
}

func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.revision, other.revision), cmp.Compare(p.index, other.index))
}

// fate is what becomes of an existing file. All but replaced keep it, and give the reason.
type fate string

const (
	replaced         fate = ""
	keptUnreadable   fate = "it could not be read"
	keptOtherCluster fate = "it is a snapshot of another cluster"
	keptNewer        fate = "it has later writes than the new snapshot"
)

// decideFate decides on an existing file, of which readPosition has returned old and err.
func decideFate(old position, err error, next position) fate {
	switch {
	case isNoBackup(err):
		return replaced
	case err != nil:
		// An unknown file may be the only backup.
		return keptUnreadable
	case old.cluster != 0 && next.cluster != 0 && old.cluster != next.cluster:
		return keptOtherCluster
	case old.compare(next) > 0:
		// A cluster that has bootstrapped again with the same flags has the same ID.
		return keptNewer
	}
	return replaced
}

// isNoBackup reports whether an error of readPosition shows that there is nothing to restore.
func isNoBackup(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, etcdsnap.ErrNotSnapshot) ||
		errors.Is(err, etcdsnap.ErrDamaged) || errors.Is(err, hostbackup.ErrCorrupt)
}

// keepExisting renames the file at path, unless the one at next supersedes it. It returns nil if
// it has renamed nothing.
func keepExisting(path, next string) (*Kept, error) {
	if info, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) ||
		(err == nil && info.Mode()&os.ModeSymlink != 0) { // its target stays in place
		return nil, nil
	}
	now, _ := readPosition(next) // after an error, the zero value supersedes nothing
	old, oldErr := readPosition(path)
	fate := decideFate(old, oldErr, now)
	if fate == replaced {
		return nil, nil
	}
	name, err := reserveName(fmt.Sprintf("%s%s%x", path, keptSuffix, old.cluster))
	if err != nil {
		return nil, fmt.Errorf("failed to keep the existing file (%s): %w", fate, err)
	}
	err = os.Rename(path, name)
	if errors.Is(err, os.ErrNotExist) { // a concurrent save has kept it
		return nil, os.Remove(name)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to keep the existing file (%s): %w", fate, err),
			os.Remove(name))
	}
	return &Kept{File: name, Reason: string(fate)}, nil
}

// limitKept deletes one of the files that were kept for path before newest, if there are too many.
// It returns that file, or "" if there is none or it cannot be deleted.
//
// The file with the fewest writes goes. The oldest would be the wrong one: if a cluster loses its
// data again and again, that is the only backup from before the first loss.
func limitKept(path, newest string) (deleted string) {
	dir, base := filepath.Split(path)
	entries, _ := os.ReadDir(cmp.Or(dir, ".")) // a directory may be writable but not readable
	var earlier []string
	for _, e := range entries {
		rest, found := strings.CutPrefix(e.Name(), base+keptSuffix)
		if found && keptName().MatchString(rest) && e.Type().IsRegular() && dir+e.Name() != newest {
			earlier = append(earlier, dir+e.Name())
		}
	}
	if len(earlier) < maxKeptFiles {
		return ""
	}
	var lowest position
	for _, file := range earlier {
		p, err := readPosition(file) // an unreadable file may be the only backup
		if err == nil && (deleted == "" || p.compare(lowest) < 0) {
			deleted, lowest = file, p
		}
	}
	if deleted == "" || os.Remove(deleted) != nil {
		return ""
	}
	return deleted
}

// reserveName creates an empty file with the first unused name of base, base-2, base-3 and so on.
// Creating it keeps a concurrent save from choosing the same name.
//
// A file that was kept earlier is not replaced. The same ID and a higher revision do not prove
// that a snapshot has its writes, because the cluster may have bootstrapped again in between.
func reserveName(base string) (string, error) {
	name := base
	for n := 2; ; n++ {
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			return name, f.Close()
		}
		if !errors.Is(err, os.ErrExist) {
			return "", err
		}
		name = fmt.Sprintf("%s-%d", base, n)
	}
}

// readPosition reads a snapshot in etcd's format, or a backup of package host.
func readPosition(path string) (position, error) {
	if backup, err := CheckHost(path); err != nil {
		return position{}, err
	} else if backup != nil {
		return position{cluster: backup.groupID, index: backup.Index}, nil
	}
	r, done, err := Open(path, true)
	if err != nil {
		return position{}, err
	}
	defer done()
	head, err1 := r.Head()
	features, err2 := r.Features()
	revision, err3 := r.LastRevision()
	if err := errors.Join(err1, err2, err3); err != nil {
		return position{}, err
	}
	revision = max(revision, head.ScheduledCompact) // a compaction can remove the last deletion
	return position{features.Cluster, revision, head.ConsistentIndex}, nil
}

// Index returns the index of the last Raft log entry that a snapshot file includes.
func Index(path string) (uint64, error) {
	p, err := readPosition(path)
	return p.index, err
}
