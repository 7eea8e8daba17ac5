package witness

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// Each version of a record is a numbered directory, and the highest number is the current one:
//
//	NAME/7/record
//	NAME/8/record
//	NAME/8/staged-RANDOM/record    a write in progress
//
// A writer prepares version 9 inside version 8, and renames it to NAME/9. Renaming a directory
// fails if the target is a directory with content, and the file server decides that atomically, so
// only one writer succeeds. The usual alternatives are weaker: a lock outlives a writer that
// stalls, many SMB servers have no hard links, and SMB renames an open handle, so that two clients
// can both rename the same source.
//
// Old versions are deleted, which frees their numbers. A stalled writer still cannot reuse one,
// because versions are deleted in ascending order: before any part of version 9 is deleted, version
// 8 is gone, and with it every source from which a version 9 could be renamed.

const (
	recordFile   = "record"
	stagedPrefix = "staged-"
	// keptVersions is the number of versions that are kept, so that a reader whose listing is out
	// of date usually still finds the version that it chose.
	keptVersions = 4
	// maxListings limits the attempts of a read whose version is deleted under it.
	maxListings = 4
	// maxEntries limits the entries of a record's directory.
	maxEntries = 4096
	// maxPending limits the operations that are blocked in the file system.
	maxPending = 16
)

// directory is a backend in a local or shared directory.
type directory struct {
	root    string
	pending chan struct{} // one element per running operation
	// synced is the last version that get has made durable.
	synced atomic.Pointer[string]
	// before, if set by a test, is called ahead of each step of a write.
	before func(step string)
}

func newDirectory(root string) *directory {
	return &directory{
		root: root, pending: make(chan struct{}, maxPending), before: func(string) {},
	}
}

// versioned is the result of an operation.
type versioned struct {
	data    []byte
	version string
	err     error
}

// run calls f on another goroutine, and stops waiting for it when ctx is done.
func (d *directory) run(ctx context.Context, f func() versioned) versioned {
	if ctx.Err() != nil {
		return versioned{err: context.Cause(ctx)}
	}
	select {
	case d.pending <- struct{}{}:
	default:
		return versioned{err: fmt.Errorf("the file system has not responded to %d earlier "+
			"requests: check the mount and its server", maxPending)}
	}
	done := make(chan versioned, 1)
	go func() {
		v := f()
		<-d.pending
		done <- v
	}()
	select {
	case v := <-done:
		return v
	case <-ctx.Done():
		return versioned{err: context.Cause(ctx)}
	}
}

func (d *directory) get(ctx context.Context, name string) ([]byte, string, error) {
	v := d.run(ctx, func() versioned {
		dir := filepath.Join(d.root, name)
		v := readNewest(dir)
		// The writer may have died between its rename and its sync. A version must not disappear
		// in a power cut once a reader has acted on it.
		if last := d.synced.Load(); v.err == nil && (last == nil || *last != v.version) {
			if v.err = syncDir(dir); v.err == nil {
				d.synced.Store(&v.version)
			}
		}
		return v
	})
	return v.data, v.version, v.err
}

func readNewest(dir string) versioned {
	for range maxListings {
		numbers, err := listVersions(dir)
		if err == nil && len(numbers) > 0 {
			if v := readVersion(dir, slices.Max(numbers)); !isGone(v.err) {
				return v
			}
		} else if err != nil && !isGone(err) {
			return versioned{err: err}
		}
	}
	return versioned{err: group.ErrWitnessMissing}
}

func readVersion(dir string, number uint64) versioned {
	f, err := os.Open(filepath.Join(versionPath(dir, number), recordFile))
	if err != nil {
		return versioned{err: err}
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxReadBytes))
	return versioned{data, versionOf(number, data), err}
}

// listVersions returns the version numbers in ascending order. It ignores other entries, such as
// those that file servers add.
func listVersions(dir string) (numbers []uint64, err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	names, err := f.Readdirnames(maxEntries + 1)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if len(names) > maxEntries {
		return nil, fmt.Errorf("%s has more than %d entries: check that all members may delete "+
			"each other's files, and replace the witness", dir, maxEntries)
	}
	for _, name := range names {
		if n, err := strconv.ParseUint(name, 10, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

func (d *directory) swap(ctx context.Context, name, version string, data []byte) (string, error) {
	data = bytes.Clone(data) // the operation may outlive this call
	v := d.run(ctx, func() versioned {
		dir := filepath.Join(d.root, name)
		if version == "" {
			return versioned{version: versionOf(1, data), err: d.create(ctx, dir, data)}
		}
		text, _, _ := strings.Cut(version, "-")
		number, err := strconv.ParseUint(text, 10, 64)
		if err == nil {
			err = d.replace(ctx, dir, number, version, data)
		}
		return versioned{version: versionOf(number+1, data), err: err}
	})
	return v.version, v.err
}

// create creates the directory of a record, and its first version.
func (d *directory) create(ctx context.Context, dir string, data []byte) error {
	if err := disk.MakeDir(vfs.Default, d.root); err != nil && !isUnsupported(err) {
		return err
	}
	mode, err := modeOf(d.root)
	if err == nil {
		err = mkdir(dir, mode)
	}
	if errors.Is(err, fs.ErrExist) {
		return group.ErrWitnessConflict
	}
	if err == nil {
		err = d.publish(ctx, dir, dir, 1, data)
	}
	if err != nil {
		return err
	}
	return syncDir(d.root)
}

// replace writes the successor of a version.
func (d *directory) replace(
	ctx context.Context, dir string, number uint64, version string, data []byte,
) error {
	d.before("compare")
	// The number alone would match a different record after a restore of the directory.
	switch old := readVersion(dir, number); {
	case isGone(old.err):
		return whyGone(dir)
	case old.err != nil:
		return old.err
	case old.version != version:
		return group.ErrWitnessConflict
	}
	if err := d.publish(ctx, dir, versionPath(dir, number), number+1, data); err != nil {
		return err
	}
	d.prune(dir, number+1)
	return nil
}

// publish stages data in parent and renames it to the given version.
func (d *directory) publish(
	ctx context.Context, dir, parent string, number uint64, data []byte,
) error {
	staged := filepath.Join(parent, stagedPrefix+rand.Text())
	err := d.stage(staged, data)
	d.before("rename")
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx) // the caller has given up; do not surprise it later
	}
	if err != nil {
		_ = os.RemoveAll(staged)
		if isGone(err) {
			return whyGone(dir)
		}
		return err
	}
	if err := os.Rename(staged, versionPath(dir, number)); err != nil {
		// NFS reports an error for a rename that succeeded if the request was retransmitted. Only
		// the target's content shows the outcome.
		_ = os.RemoveAll(staged)
		switch target := readVersion(dir, number); {
		case target.err != nil:
			return err
		case !bytes.Equal(target.data, data):
			return group.ErrWitnessConflict
		}
	}
	d.before("sync")
	return syncDir(dir)
}

// stage durably creates a directory that contains a record file. It never creates a parent.
func (d *directory) stage(staged string, data []byte) error {
	d.before("mkdir")
	mode, err := modeOf(filepath.Dir(staged))
	if err != nil {
		return err
	}
	if err := mkdir(staged, mode); err != nil {
		return err
	}
	d.before("write")
	f, err := os.OpenFile(filepath.Join(staged, recordFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL,
		0o600)
	if err != nil {
		return err
	}
	_ = f.Chmod(mode & 0o666) // see mkdir
	inheritOwner(staged, f)
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return syncDir(staged)
}

// prune deletes old versions in ascending order. It stops at the first failure, and leaves the rest
// to the next write.
func (d *directory) prune(dir string, newest uint64) {
	numbers, err := listVersions(dir)
	if err != nil || len(numbers) == 0 {
		return
	}
	// Count instead of following the listing, which may have gaps if it raced with a writer.
	for n := numbers[0]; n+keptVersions <= newest && n-numbers[0] < maxEntries; n++ {
		d.before("prune")
		if os.RemoveAll(versionPath(dir, n)) != nil || syncDir(dir) != nil {
			return
		}
	}
}

func (d *directory) remove(ctx context.Context, name string) error {
	return d.run(ctx, func() versioned {
		return versioned{err: os.RemoveAll(filepath.Join(d.root, name))}
	}).err
}

// whyGone returns the error of a write whose predecessor version no longer exists.
func whyGone(dir string) error {
	if err := readNewest(dir).err; err != nil {
		return err
	}
	return group.ErrWitnessConflict
}

func versionPath(dir string, number uint64) string {
	return filepath.Join(dir, strconv.FormatUint(number, 10))
}

func versionOf(number uint64, data []byte) string {
	sum := sha256.Sum256(data)
	return fmt.Sprintf("%d-%x", number, sum[:8])
}

// modeOf returns the mode for a new subdirectory of dir. It is inherited, so that members with
// different user IDs can share the witness, except from a directory such as /tmp.
func modeOf(dir string) (fs.FileMode, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return 0, err
	}
	if info.Mode()&fs.ModeSticky != 0 {
		return 0o700, nil
	}
	return info.Mode()&(fs.ModePerm|fs.ModeSetgid) | 0o700, nil
}

func mkdir(path string, mode fs.FileMode) error {
	if err := os.Mkdir(path, mode.Perm()); err != nil {
		return err
	}
	_ = os.Chmod(path, mode) // overrides the umask; some network file systems have no modes
	return nil
}

// syncDir tolerates file systems that cannot sync a directory. Those are network file systems,
// whose servers perform directory operations synchronously.
func syncDir(path string) error {
	if err := disk.SyncDir(vfs.Default, path); err != nil && !isUnsupported(err) {
		return err
	}
	return nil
}

func isUnsupported(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

// isGone reports whether a path does not exist, or was deleted by another NFS client.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE)
}
