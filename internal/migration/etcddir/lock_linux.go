package etcddir

import "golang.org/x/sys/unix"

// lockDescription takes an open file description (OFD) lock on the whole file. It returns EINVAL if
// the kernel does not support such locks.
func lockDescription(fd uintptr) error {
	return unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}
