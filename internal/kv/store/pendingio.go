package store

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// PendingIO returns how long the oldest file operation of the database has been in progress, or 0.
// It distinguishes a disk that hangs from an Apply that has much to do. It is always 0 without
// Options.Now, and in a deterministic store.
func (s *Store) PendingIO() time.Duration {
	g := s.acquire()
	defer s.release(g)
	return g.monitor.io.oldest()
}

// maxTimedOperations limits the file operations that are timed at once. Further ones are not timed,
// which does not hide a hanging disk: the older operations that occupy the slots show it.
const maxTimedOperations = 64

// pendingIO records when the file operations in progress began. It is safe for concurrent use, and
// has no lock, because every read that misses the block cache passes through it.
type pendingIO struct {
	now   func() time.Time
	epoch time.Time
	began [maxTimedOperations]atomic.Int64 // nanoseconds since epoch; 0 in a free slot
}

// watch returns a file system whose operations p records. It must precede all other calls.
func (p *pendingIO) watch(fs vfs.FS, now func() time.Time) vfs.FS {
	p.now = now
	p.epoch = now()
	return &timedFS{fs, p}
}

// begin records an operation, and returns its slot for end. If no slot is free, it returns
// maxTimedOperations, and the operation is not timed.
func (p *pendingIO) begin() int {
	began := int64(p.now().Sub(p.epoch)) | 1 // never 0, which marks a free slot
	for slot := range p.began {
		if p.began[slot].Load() != 0 {
			continue // a load is cheaper than a failed CompareAndSwap
		}
		claimed := p.began[slot].CompareAndSwap(0, began)
		if claimed {
			return slot
		}
	}
	return maxTimedOperations
}

func (p *pendingIO) end(slot int) {
	if slot < maxTimedOperations {
		p.began[slot].Store(0)
	}
}

// oldest returns the age of the oldest operation in progress, or 0.
func (p *pendingIO) oldest() (age time.Duration) {
	for slot := range p.began {
		if began := p.began[slot].Load(); began != 0 {
			age = max(age, p.now().Sub(p.epoch)-time.Duration(began))
		}
	}
	return age
}

// timedFS records the operations that an open Pebble database needs to read, flush and compact.
// Like pacedFS, it must be a pointer.
type timedFS struct {
	vfs.FS
	io *pendingIO
}

// Unwrap implements vfs.FS.
func (fs *timedFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *timedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	slot := fs.io.begin()
	defer fs.io.end(slot)
	return fs.wrap(fs.FS.Create(name, category))
}

// Open implements vfs.FS.
func (fs *timedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	slot := fs.io.begin()
	defer fs.io.end(slot)
	return fs.wrap(fs.FS.Open(name, opts...))
}

// OpenDir implements vfs.FS.
func (fs *timedFS) OpenDir(name string) (vfs.File, error) {
	slot := fs.io.begin()
	defer fs.io.end(slot)
	return fs.wrap(fs.FS.OpenDir(name))
}

// Remove implements vfs.FS.
func (fs *timedFS) Remove(name string) error {
	slot := fs.io.begin()
	defer fs.io.end(slot)
	return fs.FS.Remove(name)
}

func (fs *timedFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &timedFile{f, fs.io}, nil
}

// timedFile is a file of a timedFS.
type timedFile struct {
	vfs.File
	io *pendingIO
}

// ReadAt implements vfs.File.
func (f *timedFile) ReadAt(b []byte, offset int64) (int, error) {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.ReadAt(b, offset)
}

// Prefetch implements vfs.File.
func (f *timedFile) Prefetch(offset, length int64) error {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.Prefetch(offset, length)
}

// Write implements vfs.File.
func (f *timedFile) Write(b []byte) (int, error) {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.Write(b)
}

// Sync implements vfs.File.
func (f *timedFile) Sync() error {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *timedFile) SyncData() error {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.SyncData()
}

// SyncTo implements vfs.File.
func (f *timedFile) SyncTo(length int64) (fullSync bool, err error) {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.SyncTo(length)
}

// Close implements vfs.File.
func (f *timedFile) Close() error {
	slot := f.io.begin()
	defer f.io.end(slot)
	return f.File.Close()
}
