package disk

import (
	"errors"
	"io"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

const (
	// windowBytes is the size of each read from the disk. An fsync may have to wait for one.
	windowBytes = 128 << 10
	// align is the alignment that direct I/O requires of offsets and buffers.
	align = 4096
)

// UncachedReader reads one file at a time, through a window. The file is open only during a read
// from the disk, so a slow scrub keeps no file from being deleted. An UncachedReader is not safe
// for concurrent use.
type UncachedReader struct {
	FS vfs.FS
	// Pace, if set, is called with the size of each completed read from the disk. It may block, and
	// its error is returned.
	Pace func(bytes int) error
	// Guard, if set, performs each read from the disk, for example under a lock.
	Guard func(read func() error) error

	path     string
	offset   int64 // of window in the file
	window   []byte
	buffered bool // the file system has rejected direct I/O
	stopped  error
}

// Reset selects the file to read.
func (r *UncachedReader) Reset(path string) { r.path, r.window = path, r.window[:0] }

// Interrupted returns the cause if a read has failed for a reason that is unrelated to the file's
// content: an error of Pace, or a lack of resources or permissions.
func (r *UncachedReader) Interrupted() error { return r.stopped }

// ReadAt implements io.ReaderAt.
func (r *UncachedReader) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		at := offset + int64(n)
		if !r.has(at) {
			if err := r.move(at); err != nil {
				return n, err
			}
		}
		if !r.has(at) {
			return n, io.EOF
		}
		n += copy(p[n:], r.window[at-r.offset:])
	}
	return n, nil
}

func (r *UncachedReader) has(at int64) bool {
	return r.offset <= at && at < r.offset+int64(len(r.window))
}

// move fills the window from the block that contains an offset.
func (r *UncachedReader) move(at int64) (err error) {
	if r.window == nil {
		b := make([]byte, windowBytes+align)
		r.window = b[-uintptr(unsafe.Pointer(&b[0]))%align:]
	}
	if r.offset, r.window = at-at%align, r.window[:0]; r.Guard != nil {
		err = r.Guard(r.fill)
	} else {
		err = r.fill()
	}
	if err == nil && r.Pace != nil {
		err = r.Pace(len(r.window))
		r.stopped = err
	}
	return err
}

// fill reads the window. Its callers report an error as corruption, so it must be a lasting one.
func (r *UncachedReader) fill() error {
	n, err := diskerr.Reread(r.readWindow)
	if err != nil && !diskerr.IsLost(err) {
		r.stopped = err
	}
	r.window = r.window[:n]
	return err
}

func (r *UncachedReader) readWindow() (n int, err error) {
	f, err := r.FS.Open(r.path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	b := r.window[:windowBytes]
	if r.buffered || f.Fd() == vfs.InvalidFd {
		n, err = f.ReadAt(b, r.offset)
	} else if n, err = readDirect(f, b, r.offset); errors.Is(err, syscall.EINVAL) {
		r.buffered = true
		return r.readWindow()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	return n, nil
}
