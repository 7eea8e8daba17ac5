package disk

import "golang.org/x/sys/unix"

// OFD uses an open file description lock, which conflicts with POSIX locks. Unlike those, it is not
// released when other code in this process opens and closes the same file. Some sandboxes do not
// support it.
func OFD(fd uintptr, kind int16) error {
	return unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: kind}) // the whole file
}
