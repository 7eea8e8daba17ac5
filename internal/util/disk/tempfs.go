package disk

import (
	"errors"
	"io"
	"os"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tempFS keeps an empty placeholder for each file in a MemFS, which implements the namespace.
type tempFS struct {
	vfs.FS
	mu    sync.Mutex
	files map[string]*content // by clean path
}

// content is an unlinked file. Its space is freed when its name and all handles are gone.
type content struct {
	*os.File
	references atomic.Int64
}

// NewTempFS returns an empty file system. It is entirely in memory if the operating system cannot
// unlink an open file, or if os.TempDir is not writable.
func NewTempFS() vfs.FS {
	probe, err := newContent()
	if err != nil {
		return vfs.NewMem()
	}
	probe.release()
	return &tempFS{FS: vfs.NewMem(), files: make(map[string]*content)}
}

// Unwrap returns nil, because the MemFS has only the names of the files.
func (*tempFS) Unwrap() vfs.FS { return nil }

func newContent() (*content, error) {
	f, err := os.CreateTemp("", "kvorum-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	c := &content{File: f}
	c.references.Store(1)
	return c, nil
}

func (c *content) release() {
	if c != nil && c.references.Add(-1) == 0 {
		_ = c.Close() // the data is no longer needed
	}
}

// setLocked gives a name to c, or removes the name if c is nil.
func (fs *tempFS) setLocked(name string, c *content) {
	name = path.Clean(name)
	fs.files[name].release()
	if fs.files[name] = c; c == nil {
		delete(fs.files, name)
	}
}

func (fs *tempFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	c, err := newContent()
	if err != nil {
		return nil, err
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	placeholder, err := fs.FS.Create(name, category)
	if err != nil {
		c.release()
		return nil, err
	}
	fs.setLocked(name, c)
	return newHandle(placeholder, c), nil
}

func (fs *tempFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	placeholder, err := fs.FS.Open(name, opts...)
	if c := fs.files[path.Clean(name)]; err == nil && c != nil {
		return newHandle(placeholder, c), nil
	}
	return placeholder, err
}

func (fs *tempFS) Stat(name string) (vfs.FileInfo, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

func (fs *tempFS) Rename(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	c := fs.files[path.Clean(from)]
	if c == nil { // a directory, or no such file
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: os.ErrNotExist}
	}
	if err := fs.FS.Rename(from, to); err != nil {
		return err
	}
	delete(fs.files, path.Clean(from))
	fs.setLocked(to, c)
	return nil
}

func (fs *tempFS) Remove(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.setLocked(name, nil)
	return fs.FS.Remove(name)
}

func (fs *tempFS) RemoveAll(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for file := range fs.files {
		if strings.HasPrefix(file+"/", path.Clean(name)+"/") {
			fs.setLocked(file, nil)
		}
	}
	return fs.FS.RemoveAll(name)
}

// Pebble needs the following methods only for its WAL, for checkpoints and for ingestion.

func (*tempFS) Link(string, string) error { return errors.ErrUnsupported }

func (*tempFS) ReuseForWrite(string, string, vfs.DiskWriteCategory) (vfs.File, error) {
	return nil, errors.ErrUnsupported
}

func (*tempFS) OpenReadWrite(string, vfs.DiskWriteCategory, ...vfs.OpenOption) (vfs.File, error) {
	return nil, errors.ErrUnsupported
}

// handle is an open file. Syncs and hints go to the placeholder.
type handle struct {
	vfs.File
	content *content
	offset  int64
}

func newHandle(placeholder vfs.File, c *content) *handle {
	c.references.Add(1)
	return &handle{File: placeholder, content: c}
}

func (h *handle) ReadAt(b []byte, at int64) (int, error)  { return h.content.ReadAt(b, at) }
func (h *handle) WriteAt(b []byte, at int64) (int, error) { return h.content.WriteAt(b, at) }

func (h *handle) Read(b []byte) (int, error) {
	n, err := h.content.ReadAt(b, h.offset)
	if h.offset += int64(n); n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}

func (h *handle) Write(b []byte) (int, error) {
	n, err := h.content.WriteAt(b, h.offset)
	h.offset += int64(n)
	return n, err
}

func (h *handle) Stat() (vfs.FileInfo, error) {
	placeholder, err := h.File.Stat()
	if err != nil {
		return nil, err
	}
	info, err := h.content.Stat()
	if err != nil {
		return nil, err
	}
	return sizedInfo{placeholder, info.Size()}, nil
}

func (h *handle) Close() error {
	h.content.release()
	h.content = nil
	return h.File.Close()
}

type sizedInfo struct {
	vfs.FileInfo
	size int64
}

func (i sizedInfo) Size() int64 { return i.size }
