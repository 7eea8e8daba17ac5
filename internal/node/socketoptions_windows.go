package node

import (
	"errors"
	"syscall"
)

// socketOptions returns a control function that fails if either option is requested, because they
// are not supported on Windows.
func socketOptions(reusePort, reuseAddress bool) func(
	network, address string, c syscall.RawConn,
) error {
	if !reusePort && !reuseAddress {
		return nil
	}
	return func(string, string, syscall.RawConn) error {
		return errors.New(
			"--socket-reuse-port and --socket-reuse-address are not supported on Windows")
	}
}
