package host

import (
	"io"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// cloneSafeFS replaces the Lock method of an in-memory file system. vfs.MemFS.Lock read-locks a
// mutex twice, and deadlocks if hosttest's Crash clones the disk in between. So do Link and
// ReuseForWrite, which a member does not use. Package hosttest cannot wrap its disks itself,
// because existing tests convert Config.FS to a *vfs.MemFS.
type cloneSafeFS struct {
	vfs.FS
	root *vfs.MemFS
}

func withCloneSafeLocks(fs vfs.FS) vfs.FS {
	if root, ok := vfs.Root(fs).(*vfs.MemFS); ok {
		return cloneSafeFS{fs, root}
	}
	return fs
}

// memLocks is the set of the memLock values that are held.
var memLocks sync.Map

type memLock struct {
	root *vfs.MemFS
	name string
}

// Unwrap implements vfs.FS.
func (fs cloneSafeFS) Unwrap() vfs.FS { return fs.FS }

// Lock implements vfs.FS.
func (fs cloneSafeFS) Lock(name string) (io.Closer, error) {
	lock := memLock{fs.root, name}
	if _, held := memLocks.LoadOrStore(lock, nil); held {
		return nil, syscall.EAGAIN
	}
	file, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		memLocks.Delete(lock)
		return nil, err
	}
	return lock, nil
}

func (l memLock) Close() error {
	memLocks.Delete(l)
	return nil
}
