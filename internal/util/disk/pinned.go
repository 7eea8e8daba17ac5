package disk

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// ErrReplaced is returned, wrapped, by a pinned file system.
var ErrReplaced = errors.New("the directory was replaced while the member was running")

// Pin returns a file system that rejects all changes by path once one of the given paths leads to
// another directory than it does now. That happens if a volume is mounted late. A running member
// would otherwise create and delete files, by their names, among those of the volume.
//
// Pin returns fs itself unless that is the operating system's. It ignores paths that do not exist.
func Pin(fs vfs.FS, paths ...string) vfs.FS {
	if fs != vfs.Default {
		return fs
	}
	pinned := &pinnedFS{FS: fs, dirs: make(map[string]os.FileInfo)}
	for _, path := range paths {
		info, err := diskerr.Reread(func() (os.FileInfo, error) { return os.Stat(path) })
		if err == nil {
			pinned.dirs[path] = info
		}
	}
	return pinned
}

// IsPlain reports whether fs is the operating system's file system, whether pinned or not.
func IsPlain(fs vfs.FS) bool {
	_, pinned := fs.(*pinnedFS)
	return pinned || fs == vfs.Default
}

// CheckPinned returns an error that wraps ErrReplaced if a directory of a result of Pin has been
// replaced. fs may be a wrapper of that result.
func CheckPinned(fs vfs.FS) error {
	for ; fs != nil; fs = fs.Unwrap() {
		if pinned, ok := fs.(*pinnedFS); ok {
			return pinned.check()
		}
	}
	return nil
}

type pinnedFS struct {
	vfs.FS
	dirs map[string]os.FileInfo
}

// check returns an error if a directory has been replaced. If it is gone, the operation fails by
// itself.
func (p *pinnedFS) check() error {
	for path, was := range p.dirs {
		if now, err := os.Stat(path); err == nil && !os.SameFile(was, now) {
			return fmt.Errorf("%s: %w, for example by a late mount, which hides the member's "+
				"files: restart the member", path, ErrReplaced)
		}
	}
	return nil
}

func (p *pinnedFS) open(open func() (vfs.File, error)) (vfs.File, error) {
	if err := p.check(); err != nil {
		return nil, err
	}
	return open()
}

func (p *pinnedFS) change(change func() error) error {
	if err := p.check(); err != nil {
		return err
	}
	return change()
}

func (p *pinnedFS) Unwrap() vfs.FS { return p.FS }

func (p *pinnedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return p.open(func() (vfs.File, error) { return p.FS.Create(name, category) })
}

func (p *pinnedFS) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	return p.open(func() (vfs.File, error) { return p.FS.OpenReadWrite(name, category, opts...) })
}

func (p *pinnedFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return p.open(func() (vfs.File, error) { return p.FS.ReuseForWrite(from, to, c) })
}

func (p *pinnedFS) Link(from, to string) error {
	return p.change(func() error { return p.FS.Link(from, to) })
}

func (p *pinnedFS) Rename(from, to string) error {
	return p.change(func() error { return p.FS.Rename(from, to) })
}

func (p *pinnedFS) Remove(name string) error {
	return p.change(func() error { return p.FS.Remove(name) })
}

func (p *pinnedFS) RemoveAll(name string) error {
	return p.change(func() error { return p.FS.RemoveAll(name) })
}

func (p *pinnedFS) MkdirAll(dir string, perm os.FileMode) error {
	return p.change(func() error { return p.FS.MkdirAll(dir, perm) })
}
