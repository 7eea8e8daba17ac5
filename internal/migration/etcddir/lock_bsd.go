//go:build unix && !linux

package etcddir

import "syscall"

// lockDescription returns EINVAL, because etcd uses open file description locks only on Linux.
func lockDescription(uintptr) error { return syscall.EINVAL }
