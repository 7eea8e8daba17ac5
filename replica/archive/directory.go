package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// Directory is a Store in a local or shared directory. A file gets its final name only once it is
// complete and synced.
type Directory struct {
	path string
	disk fileSystem
	// missing is set while the directory still has to be created. A directory that disappears later
	// is not re-created, because its disk may have been unmounted.
	missing atomic.Bool
	// synced is set once the directory itself is known to be durable.
	synced atomic.Bool
	// writes is set if the store was opened for writing.
	writes bool
}

var (
	_ Store    = (*Directory)(nil)
	_ Comparer = (*Directory)(nil)
)

// tempPrefix starts the names of incomplete files. Those left by a crash are ignored.
const tempPrefix = ".part-"

// tempMaxAge is the age at which an incomplete file is considered abandoned. If a file that is
// still being written is removed, for example after a clock jump, the write fails and is retried.
const tempMaxAge = 24 * time.Hour

// syncBytes is how much of a file is flushed at a time.
const syncBytes = 64 << 10

// OpenDirectory returns the store in the directory at osPath. If make is false, the directory
// must exist. If make is true, it is created on first use, and I/O errors that may be temporary are
// left for later operations to report.
func OpenDirectory(osPath string, make bool) (*Directory, error) {
	osPath, err := filepath.Abs(osPath)
	if err != nil {
		return nil, err
	}
	look := os.Stat
	if make {
		look = statWithTimeout
	}
	info, err := look(osPath)
	if err != nil && (!make || isInvalidPath(err)) {
		return nil, err
	}
	if err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", osPath)
	}
	d := &Directory{path: osPath, disk: osDisk{vfs.Default}, writes: make}
	d.missing.Store(errors.Is(err, fs.ErrNotExist))
	return d, nil
}

// statTimeout limits how long OpenDirectory waits for an unresponsive file system.
const statTimeout = 3 * time.Second

// statWithTimeout is os.Stat for a file system that may hang, such as a mount of a server that is
// down. After a timeout, its goroutine lives until the system call returns.
func statWithTimeout(osPath string) (fs.FileInfo, error) {
	type answer struct {
		info fs.FileInfo
		err  error
	}
	looked := make(chan answer, 1)
	go func() {
		info, err := os.Stat(osPath)
		looked <- answer{info, err}
	}()
	select {
	case a := <-looked:
		return a.info, a.err
	case <-time.After(statTimeout):
		return nil, fmt.Errorf("%s: no response from the file system within %v",
			osPath, statTimeout)
	}
}

// isInvalidPath reports whether err means that a path can never be a directory, as opposed to a
// failure that may be temporary.
func isInvalidPath(err error) bool {
	return errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) ||
		errors.Is(err, syscall.ENAMETOOLONG) || errors.Is(err, syscall.EINVAL)
}

// create creates the directory if it has never been seen to exist.
func (d *Directory) create() error {
	if !d.missing.Load() {
		return nil
	}
	err := disk.MakeDir(d.disk, d.path)
	d.missing.Store(err != nil)
	return err
}

// createDurably is like create, but also syncs the parent directories. Another process may have
// created the directory and crashed before syncing it.
func (d *Directory) createDurably() error {
	if err := d.create(); err != nil || d.synced.Load() {
		return err
	}
	err := disk.SyncAbove(d.disk, d.path)
	d.synced.Store(err == nil)
	return err
}

// String returns the path.
func (d *Directory) String() string { return d.path }

func (d *Directory) at(name string) string {
	return filepath.Join(d.path, filepath.FromSlash(name))
}

func (d *Directory) sharing() sharing { return sharingOf(d.path) }

// Create implements Store. On a file system without hard links, the object is briefly
// visible as an empty file, and a crash at that moment leaves it empty.
func (d *Directory) Create(ctx context.Context, name string, data []byte) error {
	return d.write(ctx, name, data, func(temp, to string) error {
		defer d.disk.Remove(temp)
		// Unlike rename, link fails if the target exists.
		err := d.disk.Link(temp, to)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			err = d.reserveAndRename(temp, to, d.sharing().forObject(data))
		}
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%s: %w", to, ErrExists)
		}
		return err
	})
}

// reserveAndRename renames a file unless the new name exists, without using hard links.
func (d *Directory) reserveAndRename(from, to string, s sharing) error {
	f, err := d.disk.createPrivate(to, s)
	if err != nil {
		return err
	}
	if err = f.Close(); err == nil {
		err = d.disk.Rename(from, to)
	}
	if err != nil {
		return errors.Join(err, d.removeFile(to))
	}
	return nil
}

// Put implements Store.
func (d *Directory) Put(ctx context.Context, name string, data []byte) error {
	return d.write(ctx, name, data, d.disk.Rename)
}

// write writes data to a temporary file and calls finish to give the file its final name.
func (d *Directory) write(
	ctx context.Context, name string, data []byte, finish func(temp, to string) error,
) (err error) {
	defer func() { err = explainPermission(err, d.path) }()
	if ctx.Err() != nil { // otherwise a large snapshot would continue for minutes
		return context.Cause(ctx)
	}
	to := d.at(name)
	in := filepath.Dir(to)
	if err := d.createDurably(); err != nil {
		return err
	}
	s := d.sharing().forObject(data) // before a new directory can count as a private run
	if err := d.makeDir(in, s); err != nil {
		return err
	}
	if path.Base(name) == claimName && !isSealed(data) {
		closeRuns(filepath.Dir(in))
	}
	temp := filepath.Join(in, tempPrefix+rand.Text())
	f, err := d.disk.createPrivate(temp, s)
	if err != nil {
		return errors.Join(err, d.removeFile(temp))
	}
	// Flush incrementally. The Raft log may be on the same disk, and its syncs would wait behind a
	// large backlog of dirty pages.
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncBytes})
	for rest := data; len(rest) > 0 && err == nil; rest = rest[min(len(rest), syncBytes):] {
		_, err = f.Write(rest[:min(len(rest), syncBytes)])
	}
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = finish(temp, to)
	}
	if err != nil {
		return errors.Join(err, d.removeFile(temp))
	}
	return disk.SyncDir(d.disk, in)
}

// makeDir durably creates a subdirectory of the store. It syncs even if the directory exists,
// because its creator may have crashed or may not have synced it yet.
func (d *Directory) makeDir(osPath string, s sharing) error {
	if osPath == d.path {
		return nil
	}
	above := filepath.Dir(osPath)
	if above == osPath {
		return fmt.Errorf("object name is outside %s", d.path)
	}
	if err := d.makeDir(above, s); err != nil {
		return err
	}
	if err := d.disk.mkdir(osPath, s); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return disk.SyncDir(d.disk, above)
}

// Read implements Store.
func (d *Directory) Read(ctx context.Context, name string) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	b, err := bounded.ReadFile(d.at(name), 2*maxBodyBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", d.at(name), ErrNotExist)
	}
	return b, explainPermission(err, d.path)
}

// Holds implements Comparer.
func (d *Directory) Holds(ctx context.Context, name string, data []byte) (bool, error) {
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	f, err := os.Open(d.at(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("%s: %w", d.at(name), ErrNotExist)
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	return Same(f, data)
}

// List implements Store.
func (d *Directory) List(
	ctx context.Context, prefix, after string, visit func(Object) error,
) error {
	return d.list(ctx, "", prefix, after, visit)
}

// list recursively lists the subdirectory in, which is empty or ends with a slash.
func (d *Directory) list(
	ctx context.Context, in, prefix, after string, visit func(Object) error,
) error {
	if err := d.create(); err != nil {
		return err
	}
	entries, err := os.ReadDir(d.at(in))
	if errors.Is(err, fs.ErrNotExist) && in != "" {
		return nil // removed concurrently
	}
	if errors.Is(err, fs.ErrPermission) && !strings.HasPrefix(prefix, in) && !isArchiveDir(in) {
		return nil // such as lost+found
	}
	if err != nil {
		return explainPermission(err, d.path)
	}
	nameOf := func(e fs.DirEntry) string {
		if e.IsDir() {
			return in + e.Name() + "/"
		}
		return in + e.Name()
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int {
		return cmp.Compare(nameOf(a), nameOf(b))
	})
	for _, e := range entries {
		name := nameOf(e)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case strings.HasPrefix(e.Name(), tempPrefix):
			d.removeStaleTemp(d.at(name), e)
		case e.IsDir():
			isIn := strings.HasPrefix(name, prefix) && !isSystemDir(e.Name()) ||
				strings.HasPrefix(prefix, name)
			if isIn && (name > after || strings.HasPrefix(after, name)) {
				err = d.list(ctx, name, prefix, after, visit)
			}
		case strings.HasPrefix(name, prefix) && name > after:
			o := Object{Name: name}
			info, infoErr := e.Info()
			if infoErr == nil {
				o.SizeBytes = info.Size()
			} else if !errors.Is(infoErr, fs.ErrNotExist) && !errors.Is(infoErr, syscall.ESTALE) {
				return infoErr
			}
			// Report a file even if it has just been removed, because its replacement may have been
			// created too late to appear in entries.
			err = visit(o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isArchiveDir reports whether a directory, given with a trailing slash, is named like that of
// a run or of a base snapshot.
func isArchiveDir(dir string) bool {
	last := path.Base(dir)
	_, isRun := parseName(last + "/" + claimName)
	_, isBase := parseName(runName(1) + last + "/" + manifestName)
	return isRun || isBase
}

// isSystemDir reports whether a directory is one that file servers add, such as .snapshot,
// @eaDir and #recycle. These can hold many copies of the archive.
func isSystemDir(name string) bool { return strings.ContainsAny(name[:1], ".@#") }

// removeStaleTemp removes a temporary file left by a crash. It ignores names that write could not
// have generated.
func (d *Directory) removeStaleTemp(osPath string, e fs.DirEntry) {
	random := strings.TrimPrefix(e.Name(), tempPrefix)
	if !d.writes || len(random) != len(rand.Text()) || strings.ToUpper(random) != random {
		return
	}
	if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > tempMaxAge {
		_ = d.disk.Remove(osPath) // on failure, the next listing tries again
	}
}

// Remove implements Store. It also removes the directories that become empty.
func (d *Directory) Remove(ctx context.Context, name string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	osPath := d.at(name)
	if err := d.removeFile(osPath); err != nil {
		return err
	}
	for in := filepath.Dir(osPath); in != d.path; in = filepath.Dir(in) {
		if d.disk.Remove(in) != nil {
			break // not empty
		}
	}
	return nil
}

func (d *Directory) removeFile(osPath string) error {
	if err := d.disk.Remove(osPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
