//go:build unix && !linux

package disk

import "golang.org/x/sys/unix"

// OFD is unsupported, because etcd and Kvorum use open file description locks only on Linux.
func OFD(uintptr, int16) error { return unix.EINVAL }
