package simos

import (
	"cmp"
	"fmt"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// call has the arguments of a system call. It may point into the caller's stack, so neither it nor
// its buffers may be stored in the heap.
type call struct {
	trap    uintptr
	args    [6]uintptr
	onStack [6]unsafe.Pointer
}

func (c *call) int(i int) int { return int(c.args[i]) }

func (c *call) pointer(i int) unsafe.Pointer {
	if c.onStack[i] != nil {
		return c.onStack[i]
	}
	return unsafe.Add(nil, c.args[i])
}

// bytes returns the buffer whose address is argument i, and whose length is the next one.
func (c *call) bytes(i int) []byte { return unsafe.Slice((*byte)(c.pointer(i)), c.args[i+1]) }

func (c *call) string(i int) string { return unix.BytePtrToString((*byte)(c.pointer(i))) }

// Syscall executes a system call. onStack has the arguments that are addresses on the stack.
func (p *Process) Syscall(
	trap uintptr, args [6]uintptr, onStack [6]unsafe.Pointer,
) (result, errno uintptr) {
	p.world.work++
	var n int
	var err syscall.Errno
	if c := (call{trap, args, onStack}); p.world.BeforeFileCall != nil && p.pid != firstPID {
		n, err = p.syscallOrFail(&c)
	} else {
		n, err = p.syscall(&c)
	}
	if err != 0 {
		n = -1
	}
	return uintptr(n), uintptr(err)
}

func (p *Process) syscall(c *call) (int, syscall.Errno) {
	at := func(i int) location { return p.resolve(c.int(i), c.string(i+1)) }
	followUnless := func(flag int) location {
		if flag != 0 {
			return at(0)
		}
		return p.follow(at(0))
	}
	switch c.trap {
	case unix.SYS_OPENAT:
		return p.open(followUnless(c.int(2)&unix.O_NOFOLLOW), c.int(2), uint32(c.args[3]))
	case unix.SYS_MKDIRAT:
		return 0, p.create(at(0), syscall.S_IFDIR|uint32(c.args[2]))
	case unix.SYS_UNLINKAT:
		return 0, p.remove(at(0), c.int(2)&unix.AT_REMOVEDIR != 0)
	case unix.SYS_RENAMEAT, unix.SYS_LINKAT:
		return 0, p.rename(at(0), at(2), c.trap == unix.SYS_LINKAT)
	case unix.SYS_READLINKAT:
		if c.string(1) == "/proc/self/exe" {
			return copy(c.bytes(2), p.path), 0
		}
		n, errno := at(0).existing()
		if errno != 0 || n.target == "" {
			return 0, cmp.Or(errno, syscall.EINVAL)
		}
		return copy(c.bytes(2), n.target), 0
	case unix.SYS_SYMLINKAT:
		return 0, p.symlink(at(1), c.string(0))
	case unix.SYS_NEWFSTATAT:
		return 0, p.pathCall(c, followUnless(c.int(3)&unix.AT_SYMLINK_NOFOLLOW))
	case unix.SYS_FACCESSAT, unix.SYS_FACCESSAT2, unix.SYS_FCHMODAT,
		unix.SYS_FCHOWNAT, unix.SYS_UTIMENSAT:
		return 0, p.pathCall(c, at(0))
	case unix.SYS_STATFS, unix.SYS_TRUNCATE, unix.SYS_UMOUNT2:
		return 0, p.pathCall(c, p.resolve(unix.AT_FDCWD, c.string(0)))
	case unix.SYS_MOUNT:
		return 0, p.pathCall(c, p.resolve(unix.AT_FDCWD, c.string(1)))
	case unix.SYS_READ, unix.SYS_PREAD64, unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_CLOSE,
		unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_LSEEK, unix.SYS_GETDENTS64, unix.SYS_FSTAT,
		unix.SYS_FSTATFS, unix.SYS_FTRUNCATE, unix.SYS_FALLOCATE, unix.SYS_FCHMOD, unix.SYS_FCNTL,
		unix.SYS_FLOCK:
		return p.fileCall(c, p.files[c.int(0)])
	case unix.SYS_KILL, unix.SYS_WAIT4:
		return p.processCall(c, p.world.process(c.int(0)))
	case unix.SYS_WAITID:
		return p.processCall(c, p.world.process(c.int(1)))
	case unix.SYS_PIPE2:
		*(*[2]int32)(c.pointer(0)) = p.newPipe()
	case unix.SYS_GETCWD:
		return copy(c.bytes(0), p.dir+"\x00"), 0
	case unix.SYS_UNAME:
		copy((*unix.Utsname)(c.pointer(0)).Nodename[:], fmt.Sprint("machine-", p.machine.id))
	case unix.SYS_CLOCK_GETTIME: // all clocks agree, because a machine is never suspended
		*(*unix.Timespec)(c.pointer(1)) = unix.NsecToTimespec(time.Now().UnixNano())
	case unix.SYS_PRLIMIT64:
		if limit := (*syscall.Rlimit)(c.pointer(3)); limit != nil {
			limit.Cur, limit.Max = 1<<16, 1<<16
		}
	case unix.SYS_MMAP, unix.SYS_MUNMAP: // a simulated descriptor is invalid for the real kernel
		defer enterGroup(enterGroup(nil))
		a := c.args
		address, _, errno := syscall.RawSyscall6(c.trap, a[0], a[1], a[2], a[3], a[4], a[5])
		return int(address), errno
	case unix.SYS_FADVISE64, unix.SYS_READAHEAD, unix.SYS_SYNC_FILE_RANGE, unix.SYS_MADVISE,
		unix.SYS_FCHOWN, unix.SYS_PRCTL, unix.SYS_GETRUSAGE,
		unix.SYS_SCHED_YIELD: // no simulated effect
	case unix.SYS_IOCTL:
		return 0, syscall.ENOTTY
	case unix.SYS_PIDFD_OPEN, unix.SYS_COPY_FILE_RANGE, unix.SYS_SOCKET: // callers have a fallback
		return 0, syscall.ENOSYS
	default:
		panic(fmt.Sprintf("system call %d is not simulated: add it to package simos", c.trap))
	}
	return 0, 0
}

// pathCall executes a call on a path that must exist.
func (p *Process) pathCall(c *call, l location) syscall.Errno {
	n, errno := l.existing()
	if errno != 0 {
		return errno
	}
	switch c.trap {
	case unix.SYS_NEWFSTATAT:
		*(*syscall.Stat_t)(c.pointer(2)) = p.stat(n)
	case unix.SYS_STATFS:
		*(*syscall.Statfs_t)(c.pointer(1)) = n.machine.statfs()
	case unix.SYS_FCHMODAT:
		n.mode = n.mode&syscall.S_IFMT | uint32(c.args[2])
	case unix.SYS_UTIMENSAT:
		n.modified = time.Unix((*[2]syscall.Timespec)(c.pointer(2))[1].Unix())
	case unix.SYS_TRUNCATE:
		return n.resize(int64(c.args[1]))
	case unix.SYS_MOUNT:
		if n.readOnly = c.int(3)&unix.MS_RDONLY != 0; c.int(3)&unix.MS_BIND == 0 {
			p.mount(l, c.string(4))
		}
	case unix.SYS_UMOUNT2:
		l.node().mounted, n.readOnly = nil, false
	}
	return 0
}

func (p *Process) fileCall(c *call, f *file) (int, syscall.Errno) {
	if f == nil {
		return 0, syscall.EBADF
	}
	switch offset := int64(c.args[3]); c.trap {
	case unix.SYS_READ:
		return p.read(f, c.bytes(1), &f.offset)
	case unix.SYS_PREAD64:
		return p.read(f, c.bytes(1), &offset)
	case unix.SYS_WRITE:
		return p.write(f, c.bytes(1), &f.offset)
	case unix.SYS_PWRITE64:
		return p.write(f, c.bytes(1), &offset)
	case unix.SYS_CLOSE:
		p.closeFile(c.int(0))
	case unix.SYS_FSYNC, unix.SYS_FDATASYNC:
		return 0, p.sync(f)
	case unix.SYS_LSEEK:
		return f.seek(int64(c.args[1]), c.int(2))
	case unix.SYS_GETDENTS64:
		return f.readDir(c.bytes(1))
	case unix.SYS_FSTAT:
		*(*syscall.Stat_t)(c.pointer(1)) = p.stat(f.node)
	case unix.SYS_FSTATFS:
		*(*syscall.Statfs_t)(c.pointer(1)) = f.node.machine.statfs()
	case unix.SYS_FTRUNCATE:
		return 0, f.node.resize(int64(c.args[1]))
	case unix.SYS_FALLOCATE:
		if c.int(1)&unix.FALLOC_FL_KEEP_SIZE == 0 {
			return 0, f.node.resize(max(f.node.size, int64(c.args[2]+c.args[3])))
		}
	case unix.SYS_FCHMOD:
		f.node.mode = f.node.mode&syscall.S_IFMT | uint32(c.args[1])
	case unix.SYS_FLOCK:
		return 0, f.lock(c.int(1)&unix.LOCK_UN == 0, c.int(1)&unix.LOCK_EX != 0)
	case unix.SYS_FCNTL:
		return f.fcntl(c)
	}
	return 0, 0
}

func (f *file) fcntl(c *call) (int, syscall.Errno) {
	switch c.int(1) {
	case unix.F_SETLK, unix.F_OFD_SETLK:
		kind := (*syscall.Flock_t)(c.pointer(2)).Type
		return 0, f.lock(kind != unix.F_UNLCK, kind == unix.F_WRLCK)
	case unix.F_GETFL:
		return f.flags, 0
	case unix.F_SETFL, unix.F_SETFD:
		return 0, 0
	}
	panic(fmt.Sprintf("fcntl %d is not simulated: add it to package simos", c.int(1)))
}

func (p *Process) processCall(c *call, other *Process) (int, syscall.Errno) {
	if other == nil {
		return 0, syscall.ESRCH
	}
	if c.trap == unix.SYS_KILL {
		other.signal(syscall.Signal(c.args[1]))
		p.haltIfKilled()
		return 0, 0
	}
	for !other.exited {
		other.ended.wait(time.Time{})
	}
	if c.trap == unix.SYS_WAIT4 {
		*(*syscall.WaitStatus)(c.pointer(1)) = other.status
	}
	return other.pid, 0
}
