package faults

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node is a file or directory of a Disk. Operations that it does not override pass through to the
// backing directory.
type node struct {
	*fs.LoopbackNode
	disk *Disk
}

// WrapChild makes a node's children part of the same Disk.
func (n *node) WrapChild(_ context.Context, below fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{LoopbackNode: below.(*fs.LoopbackNode), disk: n.disk}
}

var (
	_ fs.NodeWrapChilder    = (*node)(nil)
	_ fs.NodeOpener         = (*node)(nil)
	_ fs.NodeCreater        = (*node)(nil)
	_ fs.NodeReleaser       = (*node)(nil)
	_ fs.NodeReader         = (*node)(nil)
	_ fs.NodeWriter         = (*node)(nil)
	_ fs.NodeAllocater      = (*node)(nil)
	_ fs.NodeFsyncer        = (*node)(nil)
	_ fs.NodeOpendirHandler = (*node)(nil)
)

// file is an open file. It exposes only these interfaces, so that the kernel cannot bypass them.
type file interface {
	fs.FileReader
	fs.FileWriter
	fs.FileAllocater
	fs.FileFsyncer
	fs.FileReleaser
	fs.FileGetattrer
	fs.FileSetattrer
	fs.FileLseeker
	fs.FileFlusher
}

type handle struct{ file }

func (n *node) opened(h fs.FileHandle) fs.FileHandle {
	n.disk.handles.Add(1)
	return handle{h.(file)}
}

// backingFlags clears O_DIRECT, because this process's buffers are not aligned for it.
func backingFlags(flags uint32) uint32 { return flags &^ syscall.O_DIRECT }

// Open opens a file.
func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	h, _, errno := n.LoopbackNode.Open(ctx, backingFlags(flags))
	if errno != 0 {
		return nil, 0, errno
	}
	return n.opened(h), 0, 0
}

// Create creates and opens a file.
func (n *node) Create(
	ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut,
) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	if n.disk.wait().Full {
		return nil, nil, 0, syscall.ENOSPC
	}
	inode, h, _, errno := n.LoopbackNode.Create(ctx, name, backingFlags(flags), mode, out)
	if errno != 0 {
		return nil, nil, 0, errno
	}
	return inode, n.opened(h), 0, 0
}

// Release closes a file.
func (n *node) Release(ctx context.Context, h fs.FileHandle) syscall.Errno {
	defer n.disk.handles.Done()
	return h.(handle).Release(ctx)
}

// Read serves the reads that miss the kernel's page cache.
func (n *node) Read(
	ctx context.Context, h fs.FileHandle, to []byte, off int64,
) (fuse.ReadResult, syscall.Errno) {
	n.disk.wait()
	return h.(handle).Read(ctx, to, off)
}

// Write writes to a file.
func (n *node) Write(
	ctx context.Context, h fs.FileHandle, data []byte, off int64,
) (uint32, syscall.Errno) {
	if n.disk.wait().Full {
		return 0, syscall.ENOSPC
	}
	return h.(handle).Write(ctx, data, off)
}

// Allocate preallocates disk space.
func (n *node) Allocate(
	ctx context.Context, h fs.FileHandle, off, size uint64, mode uint32,
) syscall.Errno {
	if n.disk.wait().Full {
		return syscall.ENOSPC
	}
	return h.(handle).Allocate(ctx, off, size, mode)
}

// dirHandle is an open directory. It has no sync method, so that node.Fsync is called.
type dirHandle struct {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileReleasedirer
}

// OpendirHandle opens a directory.
func (n *node) OpendirHandle(
	ctx context.Context, flags uint32,
) (fs.FileHandle, uint32, syscall.Errno) {
	h, more, errno := n.LoopbackNode.OpendirHandle(ctx, flags)
	if errno != 0 {
		return nil, 0, errno
	}
	return dirHandle{
		h.(fs.FileReaddirenter), h.(fs.FileSeekdirer), h.(fs.FileReleasedirer),
	}, more, 0
}

// Fsync syncs a file or a directory.
func (n *node) Fsync(ctx context.Context, h fs.FileHandle, flags uint32) syscall.Errno {
	faults := n.disk.wait()
	if time.Sleep(faults.SlowSync); faults.Unsynced {
		return syscall.EIO
	}
	if open, ok := h.(handle); ok {
		return open.Fsync(ctx, flags)
	}
	dir, err := os.Open(filepath.Join(n.RootData.Path, n.Path(n.Root())))
	if err != nil {
		return fs.ToErrno(err)
	}
	defer dir.Close()
	return fs.ToErrno(dir.Sync())
}
