package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// errHeldHere is returned for a directory that this process has locked, under any of its paths.
var errHeldHere = errors.New("another member in this process is using it, possibly under a " +
	"different path")

// held lists the directories that this process has locked. It is needed because a POSIX lock does
// not exclude its own process, and Pebble's vfs.Lock identifies a directory by its path, which a
// symbolic link, "..", or a mount can alias.
var held struct {
	sync.Mutex
	dirs []os.FileInfo
}

// heldLock is a lock file together with its entry in held. Close releases both.
type heldLock struct {
	file io.Closer
	dir  os.FileInfo
}

// Close implements io.Closer.
func (l *heldLock) Close() error {
	held.Lock()
	defer held.Unlock()
	held.dirs = slices.DeleteFunc(held.dirs, func(d os.FileInfo) bool { return d == l.dir })
	return l.file.Close()
}

// lockDirectory locks the directory exclusively: through held within this process, and through the
// lock file against other processes, including older Kvorum versions.
func lockDirectory(fs vfs.FS, path string) (io.Closer, error) {
	if vfs.Root(fs) != vfs.Default {
		return fs.Lock(fs.PathJoin(path, lockFile))
	}
	held.Lock()
	defer held.Unlock()
	dir, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if heldHereLocked(dir) {
		return nil, errHeldHere
	}
	file, err := lockExclusive(filepath.Join(path, lockFile))
	if err != nil {
		return nil, err
	}
	held.dirs = append(held.dirs, dir)
	return &heldLock{file, dir}, nil
}

func heldHereLocked(dir os.FileInfo) bool {
	return slices.ContainsFunc(held.dirs, func(d os.FileInfo) bool { return os.SameFile(d, dir) })
}

// LockToRead takes a shared lock on a data directory, which excludes members but not other readers.
// It changes nothing in the directory. The error wraps ErrInUse if a member is running. A directory
// without a lock file counts as unlocked.
func LockToRead(path string) (io.Closer, error) {
	path = Home(vfs.Default, path)
	held.Lock()
	defer held.Unlock()
	dir, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if heldHereLocked(dir) { // opening and closing the lock file could release the existing lock
		return nil, fmt.Errorf("%w: %w", ErrInUse, errHeldHere)
	}
	file, err := lockShared(filepath.Join(path, lockFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return io.NopCloser(nil), nil
	case errors.Is(err, disk.ErrLocked):
		return nil, ErrInUse
	}
	return file, err
}
