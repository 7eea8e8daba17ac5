package disk

import (
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// flushCategory is the category with which Pebble creates the output of a flush.
const flushCategory vfs.DiskWriteCategory = "pebble-memtable-flush"

// AwaitingSpace returns a file system for Pebble that retries the writes that a database cannot do
// without: those of flushes and of the MANIFEST. No check prevents their failure if another program
// fills the disk. await blocks before each retry, or returns false to let the write fail.
func AwaitingSpace(fs vfs.FS, await func(error) bool) vfs.FS { return &awaitingFS{fs, await} }

// awaitingFS must be a pointer, because Pebble compares file systems with ==.
type awaitingFS struct {
	vfs.FS
	await func(error) bool
}

// Unwrap implements vfs.FS.
func (fs *awaitingFS) Unwrap() vfs.FS { return fs.FS }

func (fs *awaitingFS) mustRetry(err error) bool { return diskerr.IsFull(err) && fs.await(err) }

// Create implements vfs.FS.
func (fs *awaitingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	isManifest := strings.Contains(fs.PathBase(name), "MANIFEST") // its marker file matches too
	file, err := fs.FS.Create(name, category)
	if !isManifest && category != flushCategory {
		return file, err
	}
	for fs.mustRetry(err) {
		file, err = fs.FS.Create(name, category)
	}
	switch {
	case err != nil:
		return nil, err
	case isManifest:
		return &manifestFile{awaitingFile: awaitingFile{file, fs}}, nil
	}
	return &awaitingFile{file, fs}, nil
}

type awaitingFile struct {
	vfs.File
	fs *awaitingFS
}

// Write implements vfs.File.
func (f *awaitingFile) Write(p []byte) (written int, err error) {
	for {
		n, err := f.File.Write(p[written:])
		written += n
		if !f.fs.mustRetry(err) {
			return written, err
		}
	}
}

// manifestFile also retries syncs. Pebble can never be closed after one of those has failed.
type manifestFile struct {
	awaitingFile
	// unsynced is what has been written after the first syncedBytes.
	unsynced    []byte
	syncedBytes int64
}

// Write implements vfs.File.
func (f *manifestFile) Write(p []byte) (int, error) {
	f.unsynced = append(f.unsynced, p...)
	return f.awaitingFile.Write(p)
}

// Sync writes the data again before each retry, because a failed fsync may have discarded it, and
// the next one would succeed nevertheless.
func (f *manifestFile) Sync() error {
	err := f.File.Sync()
	for f.fs.mustRetry(err) {
		// A vfs.File may modify its argument.
		_, err = f.WriteAt(slices.Clone(f.unsynced), f.syncedBytes)
		if err == nil {
			err = f.File.Sync()
		}
	}
	if err == nil {
		f.syncedBytes, f.unsynced = f.syncedBytes+int64(len(f.unsynced)), nil
	}
	return err
}
