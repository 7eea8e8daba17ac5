package simos

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"time"
)

// maxSyncTime limits the duration of a sync on a healthy disk.
const maxSyncTime = 4 * time.Millisecond

// file is an open file description. Both ends of a pipe have one.
type file struct {
	node   *inode
	path   string
	flags  int
	offset int64
	names  []string // of a directory, not read yet
	pipe   *pipe
	refs   int
	// writeErrno fails the write that follows a short one.
	writeErrno syscall.Errno
}

type pipe struct {
	bytes.Buffer
	closed  bool
	changed event
}

func (p *Process) addFile(f *file) int {
	p.world.lastFD++
	p.files[p.world.lastFD] = f
	f.refs++
	return p.world.lastFD
}

func (p *Process) closeFile(fd int) {
	f := p.files[fd]
	delete(p.files, fd)
	if f.refs--; f.refs > 0 {
		return
	}
	if delete(f.node.locks, f); f.pipe != nil {
		f.pipe.closed = true
		f.pipe.changed.signal()
	}
}

func (p *Process) newPipe() (fds [2]int32) {
	shared, n := new(pipe), p.machine.newInode(syscall.S_IFIFO|0o600)
	for i, flags := range []int{os.O_RDONLY, os.O_WRONLY} {
		fds[i] = int32(p.addFile(&file{node: n, pipe: shared, flags: flags}))
	}
	return fds
}

// beforeOp injects the faults of a machine. Other machines' processes, such as the test, are not
// affected.
func (p *Process) beforeOp(op Op, n *inode, path string) syscall.Errno {
	if n.machine != p.machine || p.machine.BeforeOp == nil {
		return 0
	}
	defer p.haltIfKilled()
	return p.machine.BeforeOp(op, path)
}

func (p *Process) read(f *file, b []byte, offset *int64) (int, syscall.Errno) {
	switch {
	case f.flags&syscall.O_ACCMODE == os.O_WRONLY:
		return 0, syscall.EBADF
	case f.node.isDir():
		return 0, syscall.EISDIR
	case f.pipe != nil:
		for f.pipe.Len() == 0 && !f.pipe.closed {
			f.pipe.changed.wait(time.Time{})
		}
		return copy(b, f.pipe.Next(len(b))), 0
	}
	if errno := p.beforeOp(OpRead, f.node, f.path); errno != 0 {
		return 0, errno
	}
	n := f.node.readAt(b, *offset)
	*offset += int64(n)
	return n, 0
}

func (p *Process) write(f *file, b []byte, offset *int64) (int, syscall.Errno) {
	switch {
	case f.flags&syscall.O_ACCMODE == os.O_RDONLY:
		return 0, syscall.EBADF
	case f.pipe != nil:
		f.pipe.Write(b)
		f.pipe.changed.signal()
		return len(b), 0
	}
	errno := p.beforeOp(OpWrite, f.node, f.path)
	if f.flags&os.O_APPEND != 0 {
		*offset = f.node.size
	}
	if errno == 0 {
		errno = f.node.writeAt(b, *offset)
	}
	if errno == 0 {
		*offset += int64(len(b))
	}
	if f.node.machine != p.machine {
		f.node.sync()
	}
	if p.pid == firstPID && p.world.OnWrite != nil && strings.HasSuffix(f.path, ".log") {
		p.world.OnWrite(f.path, bytes.Clone(b)) // b can be on the stack
	}
	return len(b), errno
}

func (p *Process) sync(f *file) syscall.Errno {
	time.Sleep(rand.N(maxSyncTime))
	errno := p.beforeOp(OpSync, f.node, f.path)
	if errno == 0 && f.node.isDir() {
		f.node.machine.syncDir(f.node)
	} else if errno == 0 {
		f.node.sync()
	}
	return errno
}

func (f *file) seek(offset int64, whence int) (int, syscall.Errno) {
	if f.pipe != nil {
		return 0, syscall.ESPIPE
	}
	f.offset = offset + []int64{io.SeekCurrent: f.offset, io.SeekEnd: f.node.size}[whence]
	return int(f.offset), 0
}

// readDir fills b with struct linux_dirent64, and returns their length.
func (f *file) readDir(b []byte) (used int, _ syscall.Errno) {
	const lengthAt, typeAt, nameAt = 16, 18, 19
	if !f.node.isDir() {
		return 0, syscall.ENOTDIR
	}
	for ; len(f.names) > 0; f.names = f.names[1:] {
		n, length := f.node.entries[f.names[0]], (nameAt+len(f.names[0])+8)&^7
		if used+length > len(b) {
			break
		}
		if record := b[used : used+length]; n != nil {
			clear(record)
			binary.NativeEndian.PutUint64(record, n.number)
			binary.NativeEndian.PutUint16(record[lengthAt:], uint16(length))
			record[typeAt] = byte(n.mode >> 12)
			copy(record[nameAt:], f.names[0])
			used += length
		}
	}
	return used, 0
}

// lock changes the lock on the whole file without waiting.
func (f *file) lock(locked, exclusive bool) syscall.Errno {
	if !locked {
		delete(f.node.locks, f)
		return 0
	}
	for holder, heldExclusively := range f.node.locks {
		if holder != f && (exclusive || heldExclusively) {
			return syscall.EAGAIN
		}
	}
	f.node.locks[f] = exclusive
	return 0
}

func (p *Process) stat(n *inode) syscall.Stat_t {
	return syscall.Stat_t{
		Dev: p.device + n.machine.id, Ino: n.number, Mode: n.mode, Nlink: 1, Size: n.size,
		Blksize: pageBytes, Blocks: (n.size + sectorBytes - 1) / sectorBytes,
		Mtim: syscall.NsecToTimespec(n.modified.UnixNano()),
	}
}

func (m *Machine) statfs() syscall.Statfs_t {
	free := uint64(max(0, m.CapacityBytes-m.usedBytes) / pageBytes)
	return syscall.Statfs_t{
		Bsize: pageBytes, Frsize: pageBytes, Blocks: uint64(m.CapacityBytes / pageBytes),
		Bfree: free, Bavail: free,
	}
}
