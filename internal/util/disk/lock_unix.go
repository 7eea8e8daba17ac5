//go:build unix

package disk

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/replica/eintr"
)

// A LockMethod is a kind of lock. To exclude each other, programs must use methods that conflict.
type LockMethod func(fd uintptr, kind int16) error

// Flock uses flock(2).
func Flock(fd uintptr, kind int16) error {
	how := unix.LOCK_UN
	switch kind {
	case unix.F_RDLCK:
		how = unix.LOCK_SH
	case unix.F_WRLCK:
		how = unix.LOCK_EX
	}
	return unix.Flock(int(fd), how|unix.LOCK_NB)
}

// POSIX uses a lock that belongs to the process. It does not exclude the same process, and is
// released when the process closes any descriptor of the file.
func POSIX(fd uintptr, kind int16) error {
	return unix.FcntlFlock(fd, unix.F_SETLK, &unix.Flock_t{Type: kind}) // the whole file
}

// OpenLocked opens a file with the given flags and locks it until the result is closed. The lock is
// shared if flags is os.O_RDONLY, and exclusive otherwise. Open uses the first method that the
// system supports.
func OpenLocked(path string, flags int, methods ...LockMethod) (io.Closer, error) {
	f, err := os.OpenFile(path, flags, 0o666)
	if err != nil {
		return nil, err
	}
	kind := int16(unix.F_WRLCK)
	if flags == os.O_RDONLY {
		kind = unix.F_RDLCK
	}
	err = unix.EINVAL // how the kernel reports an unsupported method
	for _, method := range methods {
		l := &lock{f, method}
		if err = l.set(kind); err == nil {
			return l, nil
		} else if !errors.Is(err, unix.EINVAL) {
			break
		}
	}
	_ = f.Close()
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return nil, ErrLocked
	}
	return nil, &os.PathError{Op: "lock", Path: path, Err: err}
}

type lock struct {
	file   *os.File
	method LockMethod
}

// Close implements io.Closer.
func (l *lock) Close() error {
	_ = l.set(unix.F_UNLCK) // after a failure, closing the last descriptor releases the lock
	return l.file.Close()
}

func (l *lock) set(kind int16) error {
	return eintr.Repeat(func() error { return l.method(l.file.Fd(), kind) })
}
