package simos

import (
	"maps"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// FileCall describes a system call on a file or a directory.
type FileCall struct {
	Process *Process
	// Name is that of the system call, or of a group of similar ones, such as "stat" or "sync".
	Name string
	Path string
}

var (
	pathCalls = map[uintptr]string{
		unix.SYS_OPENAT: "open", unix.SYS_MKDIRAT: "mkdir", unix.SYS_UNLINKAT: "unlink",
		unix.SYS_RENAMEAT: "rename", unix.SYS_LINKAT: "link", unix.SYS_NEWFSTATAT: "stat",
		unix.SYS_FCHMODAT: "chmod", unix.SYS_READLINKAT: "readlink",
	}
	descriptorCalls = map[uintptr]string{
		unix.SYS_READ: "read", unix.SYS_PREAD64: "read", unix.SYS_WRITE: "write",
		unix.SYS_PWRITE64: "write", unix.SYS_FSYNC: "sync", unix.SYS_FDATASYNC: "sync",
		unix.SYS_GETDENTS64: "readdir", unix.SYS_FSTAT: "fstat", unix.SYS_FTRUNCATE: "truncate",
		unix.SYS_FALLOCATE: "fallocate", unix.SYS_FLOCK: "lock", unix.SYS_FCNTL: "lock",
		unix.SYS_CLOSE: "close", unix.SYS_FSTATFS: "statfs", unix.SYS_FCHMOD: "chmod",
	}
)

// describe returns a FileCall without a name if no disk can fail the call. f is nil unless the call
// has a descriptor.
func (p *Process) describe(c *call) (_ FileCall, f *file) {
	var name, path string
	switch {
	case c.trap == unix.SYS_STATFS:
		name, path = "statfs", p.resolve(unix.AT_FDCWD, c.string(0)).path
	case pathCalls[c.trap] != "":
		name, path = pathCalls[c.trap], p.resolve(c.int(0), c.string(1)).path
	case p.files[c.int(0)] != nil:
		f = p.files[c.int(0)]
		name, path = descriptorCalls[c.trap], f.path
	}
	switch {
	case path == "", strings.HasPrefix(path, "/proc/"), strings.HasPrefix(path, "/dev/"),
		strings.HasPrefix(path, "/sys/"):
		name = ""
	case name == "open" && c.int(2)&os.O_CREATE != 0:
		name = "create"
	case name == "close" && f.flags&syscall.O_ACCMODE == os.O_RDONLY:
		name = "" // it has nothing to write back
	case c.trap == unix.SYS_FCNTL && c.int(1) != unix.F_SETLK && c.int(1) != unix.F_OFD_SETLK:
		name = ""
	}
	return FileCall{p, name, path}, f
}

// syscallOrFail is syscall, unless World.BeforeFileCall returns an error.
func (p *Process) syscallOrFail(c *call) (int, syscall.Errno) {
	described, f := p.describe(c)
	if described.Name == "" {
		return p.syscall(c)
	}
	if described.Name == "write" && f.writeErrno != 0 {
		errno := f.writeErrno
		f.writeErrno = 0
		return 0, errno
	}
	errno := p.world.BeforeFileCall(described)
	switch {
	case errno == 0:
		return p.syscall(c)
	case described.Name == "write" && errno != syscall.EIO && c.args[2] > 1:
		// A full disk takes a part of the bytes, and fails the write of the rest.
		c.args[2] /= 2
		f.writeErrno = errno
		return p.syscall(c)
	case described.Name == "close":
		p.closeFile(c.int(0))
	case described.Name == "sync" && !f.node.isDir():
		f.node.forgetDirty()
	}
	return 0, errno
}

// forgetDirty is what Linux does after a failed sync. The pages stay readable, but no later sync
// writes them unless they change again.
func (n *inode) forgetDirty() {
	if n.unwritten == nil {
		n.unwritten = make(map[int64]*page)
	}
	maps.Copy(n.unwritten, n.synced)
	clear(n.synced)
}

// dropUnwritten replaces the pages whose sync has failed with what the disk has.
func (n *inode) dropUnwritten() {
	for i, durable := range n.unwritten {
		n.pages[i] = new(*durable)
	}
	clear(n.unwritten)
}
