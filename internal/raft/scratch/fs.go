package scratch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// The free space is checked after this many written bytes, and at this interval.
const (
	spaceCheckBytes    = 1 << 20
	spaceCheckInterval = 250 * time.Millisecond
)

// FS is the file system of a restore test. Pebble terminates the process on a write error,
// which is unacceptable for a test. After the first failure, FS therefore aborts the test and
// reports success to Pebble, keeping further writes in memory or discarding them.
type FS struct {
	vfs.FS
	dir    string
	failed func(error)
	broken atomic.Bool
	// overflow holds the files created after the failure.
	overflow *vfs.MemFS
	// left is the number of bytes until the next check of free space.
	left atomic.Int64
	// The larger of these is the size of the job. An application's engine bypasses writtenBytes.
	estimateBytes int64
	writtenBytes  atomic.Int64
}

var _ vfs.FS = (*FS)(nil)

// Fail aborts the test.
func (s *FS) Fail(err error) {
	s.failed(fmt.Errorf("write to %s: %w", s.dir, err))
	s.broken.Store(true)
}

// Unwrap implements vfs.FS.
func (s *FS) Unwrap() vfs.FS { return s.FS }

// file opens a file for writing with open. After a failure it returns an in-memory file.
func (s *FS) file(name string, open func() (vfs.File, error)) (vfs.File, error) {
	if !s.broken.Load() {
		f, err := open()
		if err == nil {
			return scratchFile{f, s}, nil
		}
		s.Fail(err)
	}
	if err := s.overflow.MkdirAll(s.overflow.PathDir(name), 0o700); err != nil {
		return nil, err
	}
	return s.overflow.Create(name, vfs.WriteCategoryUnspecified)
}

// Create implements vfs.FS.
func (s *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return s.file(name, func() (vfs.File, error) { return s.FS.Create(name, category) })
}

// OpenReadWrite implements vfs.FS.
func (s *FS) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	return s.file(name, func() (vfs.File, error) {
		return s.FS.OpenReadWrite(name, category, opts...)
	})
}

// ReuseForWrite implements vfs.FS.
func (s *FS) ReuseForWrite(
	from, to string, category vfs.DiskWriteCategory,
) (vfs.File, error) {
	return s.file(to, func() (vfs.File, error) { return s.FS.ReuseForWrite(from, to, category) })
}

// Open implements vfs.FS. After a failure it succeeds for any name, because a missing file also
// makes Pebble terminate the process.
func (s *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(name, opts...)
	if err == nil || !s.broken.Load() {
		return f, err
	}
	if f, err := s.overflow.Open(name, opts...); err == nil {
		return f, nil
	}
	return s.file(name, nil)
}

// OpenDir implements vfs.FS.
func (s *FS) OpenDir(name string) (vfs.File, error) {
	f, err := s.FS.OpenDir(name)
	if err == nil {
		return scratchFile{f, s}, nil
	}
	s.Fail(err)
	return s.overflow.OpenDir("")
}

// changed handles the result of a directory operation. Unexpected errors fail the test and are
// hidden from Pebble.
func (s *FS) changed(err error) error {
	expected := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist)
	if err == nil || expected && !s.broken.Load() {
		return err
	}
	s.Fail(err)
	return nil
}

// Link implements vfs.FS.
func (s *FS) Link(from, to string) error { return s.changed(s.FS.Link(from, to)) }

// Remove implements vfs.FS.
func (s *FS) Remove(name string) error { return s.changed(s.FS.Remove(name)) }

// RemoveAll implements vfs.FS.
func (s *FS) RemoveAll(name string) error { return s.changed(s.FS.RemoveAll(name)) }

// Rename implements vfs.FS.
func (s *FS) Rename(from, to string) error { return s.changed(s.FS.Rename(from, to)) }

// MkdirAll implements vfs.FS.
func (s *FS) MkdirAll(dir string, perm fs.FileMode) error {
	return s.changed(s.FS.MkdirAll(dir, perm))
}

// checkSpace calls CheckReserve once for every spaceCheckBytes that are written.
func (s *FS) checkSpace(bytes int) {
	s.writtenBytes.Add(int64(bytes))
	if s.left.Add(-int64(bytes)) > 0 {
		return
	}
	s.left.Store(spaceCheckBytes)
	s.CheckReserve()
}

// watchReserve calls CheckReserve until ctx is done or stop is called. A test that only reads still
// holds its files, while the member's own writes take the free space.
func (s *FS) watchReserve(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for wait.For(ctx, spaceCheckInterval) {
			s.CheckReserve()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// CheckReserve fails the test if it has reached the disk space that is reserved for the member.
func (s *FS) CheckReserve() {
	writtenBytes := max(s.estimateBytes, s.writtenBytes.Load())
	if err := disk.CheckSpace(s.FS, s.dir, 0, writtenBytes); err != nil {
		s.Fail(err)
	}
}

// scratchFile is a writable file that discards all writes after a failure.
type scratchFile struct {
	vfs.File
	in *FS
}

// try runs call unless there has been a failure.
func (f scratchFile) try(call func() error) {
	if f.in.broken.Load() {
		return
	}
	if err := call(); err != nil {
		f.in.Fail(err)
	}
}

// Write implements vfs.File.
func (f scratchFile) Write(b []byte) (int, error) {
	n := len(b)
	f.in.checkSpace(n)
	f.try(func() error {
		_, err := f.File.Write(b)
		return err
	})
	return n, nil
}

// WriteAt implements vfs.File.
func (f scratchFile) WriteAt(b []byte, at int64) (int, error) {
	n := len(b)
	f.in.checkSpace(n)
	f.try(func() error {
		_, err := f.File.WriteAt(b, at)
		return err
	})
	return n, nil
}

// Preallocate implements vfs.File.
func (f scratchFile) Preallocate(offset, length int64) error {
	f.try(func() error { return f.File.Preallocate(offset, length) })
	return nil
}

// Sync implements vfs.File.
func (f scratchFile) Sync() error {
	f.try(f.File.Sync)
	return nil
}

// SyncData implements vfs.File.
func (f scratchFile) SyncData() error {
	f.try(f.File.SyncData)
	return nil
}

// SyncTo implements vfs.File.
func (f scratchFile) SyncTo(length int64) (fullSync bool, err error) {
	f.try(func() error {
		fullSync, err = f.File.SyncTo(length)
		return err
	})
	return fullSync, nil
}

// Close implements vfs.File.
func (f scratchFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.in.Fail(err)
	}
	return nil
}
