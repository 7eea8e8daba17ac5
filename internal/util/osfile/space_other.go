//go:build !linux

package osfile

// PrivilegedFreeBytes returns 0, because only Linux reserves blocks that this package knows of.
func PrivilegedFreeBytes(string, Usage) uint64 { return 0 }
