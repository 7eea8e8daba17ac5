package simdisk

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configures a file system. The zero value is a fault-free disk of unlimited size.
type Options struct {
	// Hook, if set, is called before each operation, without the file system's lock held.
	Hook Hook
	// LazyRemove, if set, selects files whose removal a directory sync never makes durable, so that
	// a crash restores them. It is for programs that remove files from a background goroutine, at
	// times that the seed does not control.
	LazyRemove func(name string) bool
	// LimitBytes limits the total length of all files. A write beyond it fails with ENOSPC. Zero
	// means no limit.
	LimitBytes int64
}

// FS is a simulated file system. It implements vfs.FS.
type FS struct {
	mu      sync.Mutex
	opts    Options
	root    *node
	pending []change
	locked  map[string]bool
	// usedBytes is the total length of all files that have not been removed.
	usedBytes int64
}

var _ vfs.FS = (*FS)(nil)

// New returns an empty file system.
func New(opts Options) *FS {
	return &FS{opts: opts, root: newDir(), locked: map[string]bool{}}
}

// SetHook replaces the hook, including for open files. A nil hook removes it.
func (f *FS) SetHook(h Hook) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.opts.Hook = h
}

// SetLimit replaces the size limit; zero means no limit. Existing files are not affected.
func (f *FS) SetLimit(limitBytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.opts.LimitBytes = limitBytes
}

// callHook calls the hook. If done is true, the operation must report success without being
// performed.
func (f *FS) callHook(kind OpKind, name string) (done bool, err error) {
	f.mu.Lock()
	h := f.opts.Hook
	f.mu.Unlock()
	if h == nil {
		return false, nil
	}
	err = h(Op{Kind: kind, Path: name})
	if errors.Is(err, ErrLie) {
		return true, nil
	}
	if err != nil {
		return false, &fs.PathError{Op: kind.String(), Path: name, Err: err}
	}
	return false, nil
}

// Create implements vfs.FS. It unlinks any existing file with that name, which remains accessible
// through other links and open handles.
func (f *FS) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	if done, err := f.callHook(OpCreate, name); err != nil {
		return nil, err
	} else if done {
		return f.handle(name, &node{}, true), nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, base, err := f.parent("create", name)
	if err != nil {
		return nil, err
	}
	if old := dir.children[base]; old != nil {
		if old.isDir() {
			return nil, pathError("create", name, syscall.EISDIR)
		}
		f.unlink(dir, base, name)
	}
	n := &node{}
	f.link(dir, base, n)
	return f.handle(name, n, true), nil
}

// Link implements vfs.FS.
func (f *FS) Link(oldname, newname string) error {
	if done, err := f.callHook(OpLink, newname); done || err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("link", oldname)
	if err != nil {
		return err
	}
	dir, base, err := f.parent("link", newname)
	if err != nil {
		return err
	}
	if dir.children[base] != nil {
		return &os.LinkError{Op: "link", Old: oldname, New: newname, Err: fs.ErrExist}
	}
	f.link(dir, base, n)
	return nil
}

// Open implements vfs.FS.
func (f *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	h, err := f.open(OpOpen, name, false)
	if err != nil {
		return nil, err
	}
	for _, o := range opts {
		o.Apply(h)
	}
	return h, nil
}

// OpenReadWrite implements vfs.FS.
func (f *FS) OpenReadWrite(
	name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	h, err := f.open(OpOpen, name, true)
	if errors.Is(err, fs.ErrNotExist) {
		return f.Create(name, c)
	}
	if err != nil {
		return nil, err
	}
	for _, o := range opts {
		o.Apply(h)
	}
	return h, nil
}

// OpenDir implements vfs.FS.
func (f *FS) OpenDir(name string) (vfs.File, error) {
	h, err := f.open(OpOpen, name, false)
	if err != nil {
		return nil, err
	}
	return h, nil
}

func (f *FS) open(kind OpKind, name string, write bool) (*file, error) {
	if _, err := f.callHook(kind, name); err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("open", name)
	if err != nil {
		return nil, err
	}
	return f.handle(name, n, write && !n.isDir()), nil
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	if done, err := f.callHook(OpRemove, name); done || err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, base, err := f.parent("remove", name)
	if err != nil {
		return err
	}
	n := dir.children[base]
	if n == nil {
		return pathError("remove", name, fs.ErrNotExist)
	}
	if len(n.children) > 0 {
		return pathError("remove", name, syscall.ENOTEMPTY)
	}
	f.unlink(dir, base, name)
	return nil
}

// RemoveAll implements vfs.FS. It is not an error if name does not exist.
func (f *FS) RemoveAll(name string) error {
	if done, err := f.callHook(OpRemove, name); done || err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, base, err := f.parent("remove", name)
	if err != nil || dir.children[base] == nil {
		return nil
	}
	f.removeTree(dir, base, name)
	return nil
}

// removeTree removes a tree depth-first.
func (f *FS) removeTree(dir *node, base, name string) {
	if n := dir.children[base]; n.isDir() {
		for _, child := range slices.Sorted(maps.Keys(n.children)) {
			f.removeTree(n, child, path.Join(name, child))
		}
	}
	f.unlink(dir, base, name)
}

// Rename implements vfs.FS. It is atomic, even across a crash: the file has either its old or its
// new name.
func (f *FS) Rename(oldname, newname string) error {
	if done, err := f.callHook(OpRename, newname); done || err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.renameLocked(oldname, newname)
}

func (f *FS) renameLocked(oldname, newname string) error {
	from, oldBase, err := f.parent("rename", oldname)
	if err != nil {
		return err
	}
	n := from.children[oldBase]
	if n == nil {
		return pathError("rename", oldname, fs.ErrNotExist)
	}
	to, newBase, err := f.parent("rename", newname)
	if err != nil {
		return err
	}
	old := to.children[newBase]
	if old == n {
		return nil
	}
	if old != nil {
		if old.isDir() != n.isDir() || len(old.children) > 0 {
			return pathError("rename", newname, fs.ErrExist)
		}
		f.drop(old)
	}
	c := change{kind: renamed, dir: from, name: oldBase, to: to, newName: newBase, node: n}
	delete(from.children, oldBase)
	to.children[newBase] = n
	f.pending = append(f.pending, c)
	return nil
}

// ReuseForWrite implements vfs.FS: it renames and opens without truncation.
func (f *FS) ReuseForWrite(oldname, newname string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	if _, err := f.callHook(OpRename, newname); err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.renameLocked(oldname, newname); err != nil {
		return nil, err
	}
	n, err := f.lookup("open", newname)
	if err != nil {
		return nil, err
	}
	return f.handle(newname, n, true), nil
}

// MkdirAll implements vfs.FS. Each new directory becomes durable when its parent is synced.
func (f *FS) MkdirAll(name string, _ os.FileMode) error {
	if done, err := f.callHook(OpMkdir, name); done || err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	dir := f.root
	for rest := clean(name); rest != ""; {
		var part string
		part, rest = cut(rest)
		child := dir.children[part]
		if child == nil {
			child = newDir()
			f.link(dir, part, child)
		}
		if !child.isDir() {
			return pathError("mkdir", name, syscall.ENOTDIR)
		}
		dir = child
	}
	return nil
}

// Lock implements vfs.FS. A lock is released by closing the result, or by a crash.
func (f *FS) Lock(name string) (io.Closer, error) {
	key := clean(name)
	f.mu.Lock()
	if f.locked[key] {
		f.mu.Unlock()
		return nil, pathError("lock", name, syscall.EAGAIN)
	}
	f.locked[key] = true
	f.mu.Unlock()
	h, err := f.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		f.unlock(key)
		return nil, err
	}
	return &lock{fs: f, key: key, file: h}, nil
}

func (f *FS) unlock(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.locked, key)
}

type lock struct {
	fs   *FS
	key  string
	file vfs.File
	once sync.Once
}

// Close releases the lock; the file stays.
func (l *lock) Close() error {
	var err error
	l.once.Do(func() {
		l.fs.unlock(l.key)
		err = l.file.Close()
	})
	return err
}

// List implements vfs.FS. The names are sorted.
func (f *FS) List(name string) ([]string, error) {
	if _, err := f.callHook(OpList, name); err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("list", name)
	if err != nil {
		return nil, err
	}
	if !n.isDir() {
		return nil, pathError("list", name, syscall.ENOTDIR)
	}
	return slices.Sorted(maps.Keys(n.children)), nil
}

// Stat implements vfs.FS.
func (f *FS) Stat(name string) (vfs.FileInfo, error) {
	if _, err := f.callHook(OpStat, name); err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("stat", name)
	if err != nil {
		return nil, err
	}
	return info{name: path.Base(name), sizeBytes: int64(len(n.data)), dir: n.isDir()}, nil
}

// PathBase implements vfs.FS.
func (*FS) PathBase(p string) string { return path.Base(p) }

// PathJoin implements vfs.FS.
func (*FS) PathJoin(elem ...string) string { return path.Join(elem...) }

// PathDir implements vfs.FS.
func (*FS) PathDir(p string) string { return path.Dir(p) }

// GetDiskUsage implements vfs.FS. Without a limit the disk has 8 TiB.
func (f *FS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	total := cmp.Or(f.opts.LimitBytes, 8<<40)
	used := uint64(max(0, f.usedBytes))
	return vfs.DiskUsage{
		AvailBytes: uint64(max(0, total-f.usedBytes)),
		TotalBytes: uint64(total),
		UsedBytes:  used,
	}, nil
}

// Unwrap implements vfs.FS. There is no underlying file system.
func (*FS) Unwrap() vfs.FS { return nil }

// link adds a directory entry. The caller must hold mu.
func (f *FS) link(dir *node, base string, n *node) {
	dir.children[base] = n
	n.names++
	f.pending = append(f.pending, change{kind: linked, dir: dir, name: base, node: n})
}

// unlink removes a directory entry, which must exist. The caller must hold mu.
func (f *FS) unlink(dir *node, base, name string) {
	n := dir.children[base]
	delete(dir.children, base)
	f.drop(n)
	lazy := f.opts.LazyRemove != nil && f.opts.LazyRemove(name)
	f.pending = append(f.pending, change{kind: unlinked, dir: dir, name: base, node: n, lazy: lazy})
}

// drop decrements the link count of n, and releases its space with the last link.
func (f *FS) drop(n *node) {
	n.names--
	if n.names == 0 {
		f.usedBytes -= int64(len(n.data))
	}
}

// lookup returns an existing node. The caller must hold mu.
func (f *FS) lookup(op, name string) (*node, error) {
	n := f.root
	for rest := clean(name); rest != ""; {
		var part string
		part, rest = cut(rest)
		if !n.isDir() {
			return nil, pathError(op, name, syscall.ENOTDIR)
		}
		if n = n.children[part]; n == nil {
			return nil, pathError(op, name, fs.ErrNotExist)
		}
	}
	return n, nil
}

// parent returns the directory that contains or would contain name. The caller must hold mu.
func (f *FS) parent(op, name string) (dir *node, base string, err error) {
	p := clean(name)
	if p == "" {
		return nil, "", pathError(op, name, errors.New("no file name"))
	}
	i := strings.LastIndexByte(p, '/')
	if i < 0 {
		return f.root, p, nil
	}
	dir, err = f.lookup(op, p[:i])
	if err != nil {
		return nil, "", err
	}
	if !dir.isDir() {
		return nil, "", pathError(op, name, syscall.ENOTDIR)
	}
	return dir, p[i+1:], nil
}

func (f *FS) handle(name string, n *node, write bool) *file {
	return &file{fs: f, name: name, n: n, write: write}
}

// clean returns name without leading, trailing and repeated slashes; the root is "".
func clean(name string) string {
	p := path.Clean("/" + name)
	return p[1:]
}

func cut(p string) (first, rest string) {
	first, rest, _ = strings.Cut(p, "/")
	return first, rest
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// String lists every file with its length, for tests and failure messages.
func (f *FS) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var b strings.Builder
	f.root.dump(&b, "/")
	return b.String()
}

func (n *node) dump(b *strings.Builder, at string) {
	for _, name := range slices.Sorted(maps.Keys(n.children)) {
		child := n.children[name]
		p := path.Join(at, name)
		if child.isDir() {
			fmt.Fprintf(b, "%s/\n", p)
			child.dump(b, p)
			continue
		}
		fmt.Fprintf(b, "%s %d\n", p, len(child.data))
	}
}
