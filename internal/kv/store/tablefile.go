package store

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

const (
	// tableWriteBytes is the size of the writes to an SSTable. Pebble writes each block and its
	// trailer separately. Aligned writes of this size need fewer system calls and page allocations.
	tableWriteBytes = 64 << 10
	// minWritebackInterval is a little less than the time for stageSyncBytes at 32 MiB/s.
	minWritebackInterval = 1500 * time.Microsecond
)

// tableFS creates Pebble's SSTables as tableFiles, and opens them as checkedFiles. Like pacedFS, it
// must be a pointer.
type tableFS struct {
	vfs.FS
	now     func() time.Time
	syncLog func() error // Options.SyncLog
}

// Unwrap implements vfs.FS.
func (fs *tableFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if fs.syncLog != nil && isTableFile(name) {
		// A flush creates its tables after its memtables have become immutable.
		if err := fs.syncLog(); err != nil {
			return nil, err
		}
	}
	f, err := fs.FS.Create(name, category)
	if err != nil || !isTableFile(name) {
		return f, err
	}
	return newTableFile(f, fs.now), nil
}

// Open implements vfs.FS.
func (fs *tableFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	isTable := isTableFile(name)
	switch {
	case isTable && err == nil:
		return &checkedFile{f, name}, nil
	case isTable && diskerr.IsLost(err):
		return nil, corruptFile(name, err)
	case err == nil && strings.HasPrefix(fs.PathBase(name), "OPTIONS-"):
		return ignoredFile{f}, nil
	}
	return f, err
}

// checkedFile returns every failed read as ErrDamaged. Pebble reports only checksum mismatches as
// corruption.
type checkedFile struct {
	vfs.File
	path string
}

// ReadAt implements vfs.File.
func (f *checkedFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	switch {
	case n == len(b):
		// io.ReaderAt may return io.EOF together with the last bytes.
		return n, nil
	case err == nil || errors.Is(err, io.EOF):
		err = errors.New("the file is truncated")
	}
	return n, corruptFile(f.path, fmt.Errorf("failed to read at offset %d: %w", offset, err))
}

// ignoredFile appears to be empty. Pebble's OPTIONS file has no checksum, and is read only to
// compare settings that the store never changes. Corruption in it must not prevent a start.
type ignoredFile struct{ vfs.File }

// Read implements vfs.File.
func (ignoredFile) Read([]byte) (int, error) { return 0, io.EOF }

// tableFile merges small writes and requests for writeback. The file must be written sequentially,
// and must not be read before it is synced.
type tableFile struct {
	vfs.File
	buffer      *bufio.Writer
	now         func() time.Time
	writtenBack time.Time // when the previous request for writeback returned
}

// newTableFile returns f as a tableFile, if there is a clock and f has a file descriptor.
// Otherwise, it returns f itself.
func newTableFile(f vfs.File, now func() time.Time) vfs.File {
	if now == nil || f.Fd() == vfs.InvalidFd {
		return f
	}
	return &tableFile{File: f, buffer: bufio.NewWriterSize(f, tableWriteBytes), now: now}
}

// Write implements vfs.File.
func (f *tableFile) Write(b []byte) (int, error) { return f.buffer.Write(b) }

// Sync implements vfs.File.
func (f *tableFile) Sync() error {
	if err := f.buffer.Flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *tableFile) SyncData() error {
	if err := f.buffer.Flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

// Close implements vfs.File.
func (f *tableFile) Close() error {
	flushErr := f.buffer.Flush()
	closeErr := f.File.Close()
	return errors.Join(flushErr, closeErr)
}

// SyncTo implements vfs.File. It starts writeback, and never reports a full sync, because data can
// remain in the buffer.
//
// Each request waits for the previous one, so small ones would limit a snapshot to a fraction of
// the disk's bandwidth. A request that closely follows another is therefore left to the next. A
// transfer that the sender slows down for its clients keeps its small requests.
func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	if f.now().Sub(f.writtenBack) >= minWritebackInterval {
		_, err = f.File.SyncTo(length)
		f.writtenBack = f.now()
	}
	return false, err
}
