//go:build !linux

package procgroup

import "syscall"

// Exec replaces this process with a program. On Windows it always fails.
func Exec(path string, args, environment []string) error {
	return syscall.Exec(path, args, environment) //nolint:gosec // runs the given command
}
