package simdisk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// file is an open handle. As vfs.File requires, only one goroutine at a time uses its fields. The
// node is guarded by FS.mu.
type file struct {
	fs    *FS
	name  string
	n     *node
	pos   int
	write bool
	// closed makes any further use, including a second Close, an error.
	closed bool
}

var (
	errReadOnly = errors.New("file is open for reading only")
	errIsDir    = errors.New("is a directory")
)

func (h *file) fail(op string, err error) error { return pathError(op, h.name, err) }

// Close implements io.Closer. It makes nothing durable.
func (h *file) Close() error {
	if h.closed {
		return h.fail("close", fs.ErrClosed)
	}
	h.closed = true
	return nil
}

// Read implements io.Reader.
func (h *file) Read(p []byte) (int, error) {
	n, err := h.readAt(p, h.pos)
	h.pos += n
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// ReadAt implements io.ReaderAt.
func (h *file) ReadAt(p []byte, off int64) (int, error) { return h.readAt(p, int(off)) }

func (h *file) readAt(p []byte, off int) (int, error) {
	if _, err := h.fs.callHook(OpRead, h.name); err != nil {
		return 0, err
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	switch {
	case h.closed:
		return 0, h.fail("read", fs.ErrClosed)
	case h.n.isDir():
		return 0, h.fail("read", errIsDir)
	case off < 0:
		return 0, h.fail("read", fs.ErrInvalid)
	case off >= len(h.n.data):
		return 0, io.EOF
	}
	n := copy(p, h.n.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Write implements io.Writer.
func (h *file) Write(p []byte) (int, error) {
	n, err := h.writeAt(p, h.pos)
	h.pos += n
	return n, err
}

// WriteAt implements io.WriterAt.
func (h *file) WriteAt(p []byte, off int64) (int, error) { return h.writeAt(p, int(off)) }

func (h *file) writeAt(p []byte, off int) (int, error) {
	if done, err := h.fs.callHook(OpWrite, h.name); err != nil {
		return 0, err
	} else if done {
		return len(p), nil
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	switch {
	case h.closed:
		return 0, h.fail("write", fs.ErrClosed)
	case h.n.isDir():
		return 0, h.fail("write", errIsDir)
	case !h.write:
		return 0, h.fail("write", errReadOnly)
	case off < 0:
		return 0, h.fail("write", fs.ErrInvalid)
	}
	grown := int64(max(0, off+len(p)-len(h.n.data)))
	if limit := h.fs.opts.LimitBytes; limit > 0 && grown > 0 && h.fs.usedBytes+grown > limit {
		return 0, h.fail("write", syscall.ENOSPC)
	}
	h.n.writeAt(p, off)
	if h.n.names > 0 {
		h.fs.usedBytes += grown
	}
	return len(p), nil
}

// Preallocate implements vfs.File. It does nothing, because only written data takes up space.
func (h *file) Preallocate(_, _ int64) error { return nil }

// Stat implements vfs.File.
func (h *file) Stat() (vfs.FileInfo, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if h.closed {
		return nil, h.fail("stat", fs.ErrClosed)
	}
	return info{name: path.Base(h.name), sizeBytes: int64(len(h.n.data)), dir: h.n.isDir()}, nil
}

// Sync implements vfs.File. It makes a file's contents and length durable, or a directory's
// entries.
func (h *file) Sync() error {
	kind := OpSync
	if h.n.isDir() {
		kind = OpSyncDir
	}
	done, err := h.fs.callHook(kind, h.name)
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	switch {
	case h.closed:
		return h.fail("sync", fs.ErrClosed)
	case err != nil:
		if !h.n.isDir() {
			h.n.failSync()
		}
		return err
	case done:
		return nil
	case h.n.isDir():
		h.fs.syncDir(h.n)
	default:
		h.n.sync()
	}
	return nil
}

// SyncData implements vfs.File. It is the same as Sync, because fdatasync also persists the length.
func (h *file) SyncData() error { return h.Sync() }

// SyncTo implements vfs.File. It does nothing, which the interface allows.
func (h *file) SyncTo(int64) (fullSync bool, err error) { return false, nil }

// Prefetch implements vfs.File.
func (h *file) Prefetch(_, _ int64) error { return nil }

// Fd implements vfs.File.
func (h *file) Fd() uintptr { return vfs.InvalidFd }

// info describes a file. Its modification time is always zero, so that nothing can depend on it.
type info struct {
	name      string
	sizeBytes int64
	dir       bool
}

func (i info) Name() string           { return i.name }
func (i info) Size() int64            { return i.sizeBytes }
func (i info) ModTime() time.Time     { return time.Time{} }
func (i info) IsDir() bool            { return i.dir }
func (i info) Sys() any               { return nil }
func (i info) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func (i info) Mode() os.FileMode {
	if i.dir {
		return os.ModeDir | 0o755
	}
	return 0o644
}
