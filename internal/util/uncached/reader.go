package uncached

import (
	"errors"
	"io"
	"io/fs"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// windowBytes is the size of each read from the disk. An fsync may have to wait for one.
	windowBytes = 128 << 10
	// align is the alignment that direct I/O requires of offsets and buffers.
	align = 4096
)

// Reader reads one file at a time, through a window. The file is open only during a read from the
// disk, so a slow scrub keeps no file from being deleted. A Reader is not safe for concurrent use.
type Reader struct {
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
func (r *Reader) Reset(path string) { r.path, r.window = path, r.window[:0] }

// Interrupted returns the cause if a read has failed for a reason that is unrelated to the file's
// content: an error of Pace, or a lack of resources or permissions.
func (r *Reader) Interrupted() error { return r.stopped }

// ReadAt implements io.ReaderAt.
func (r *Reader) ReadAt(p []byte, offset int64) (n int, err error) {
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

func (r *Reader) has(at int64) bool { return r.offset <= at && at < r.offset+int64(len(r.window)) }

// move fills the window from the block that contains an offset.
func (r *Reader) move(at int64) (err error) {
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

func (r *Reader) fill() error {
	f, err := r.FS.Open(r.path)
	if err != nil {
		if !IsLost(err) {
			r.stopped = err
		}
		return err
	}
	defer f.Close()
	var n int
	b := r.window[:windowBytes]
	if r.buffered || f.Fd() == vfs.InvalidFd {
		n, err = f.ReadAt(b, r.offset)
	} else if n, err = readDirect(f, b, r.offset); errors.Is(err, syscall.EINVAL) {
		r.buffered = true
		return r.fill()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	r.window = b[:n]
	return nil
}

// IsLost reports whether a failure to open a file means that the file is gone or unreadable, rather
// than that the process lacks resources or permissions.
func IsLost(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) ||
		errors.Is(err, syscall.EBADMSG) // ext4 and XFS report a checksum mismatch this way
}
