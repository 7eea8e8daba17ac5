//go:build !linux

package daemon

// RelaxTimers does nothing on this platform.
func RelaxTimers() {}
