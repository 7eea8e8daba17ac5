//go:build !linux

package daemon

// anonymousBytes returns 0, because only the Go runtime's memory is measured on this system.
func anonymousBytes() int64 { return 0 }

func avoidHugePages() {}
