//go:build !linux

package daemon

// residentBytes returns zeros, because only the Go runtime's memory is measured on this system.
func residentBytes() (anonymous, files int64) { return 0, 0 }

func avoidHugePages() {}

func releaseExecutable() {}
