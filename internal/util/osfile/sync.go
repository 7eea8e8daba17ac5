package osfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// Rename renames a synced file within its directory and syncs the directory.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// SyncDir makes the creations, renames and removals in a directory durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err == nil && runtime.GOOS != "windows" { // Windows cannot sync a directory
		err = d.Sync()
	}
	if d != nil {
		err = errors.Join(err, d.Close())
	}
	if err != nil {
		return fmt.Errorf("failed to sync directory %s: %w", path, err)
	}
	return nil
}

// SyncAbove makes an existing path durable by calling sync for each parent that it names. parent
// and sync are filepath.Dir and SyncDir, or their equivalents in another file system.
func SyncAbove(path string, parent func(string) string, sync func(string) error) error {
	for ; parent(path) != path; path = parent(path) {
		// The parent of a mount point may be unreadable, or on a file system that does not support
		// fsync.
		err := sync(parent(path))
		if err != nil && diskerr.Of(err) != diskerr.Denied && !errors.Is(err, syscall.EINVAL) &&
			!errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	return nil
}

// writebackBytes is the interval at which Writeback starts to write to the disk.
const writebackBytes = 2 << 20

// Writeback writes a large new file so that its final sync has little left to do.
type Writeback struct {
	File *os.File
	// Invariant: started <= written.
	written, started int64
}

// Write implements io.Writer.
func (w *Writeback) Write(p []byte) (int, error) {
	n, err := w.File.Write(p)
	w.written += int64(n)
	if w.written-w.started >= writebackBytes {
		startWriteback(w.File, w.started, w.written-w.started)
		w.started = w.written
	}
	return n, err
}
