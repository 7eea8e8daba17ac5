//go:build linux || darwin

package osfile

import "golang.org/x/sys/unix"

func usageOf(dir string) (Usage, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	size := blockBytes(&s)
	return Usage{s.Bavail * size, s.Blocks * size, (s.Blocks - s.Bfree) * size}, err
}
