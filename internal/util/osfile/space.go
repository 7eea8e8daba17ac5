package osfile

// Usage is the size and the free space of a file system.
type Usage struct{ AvailBytes, TotalBytes, UsedBytes uint64 }

// FreeBytes returns the space that this process can write in the directory dir. ok is false if that
// is unknown, so that only a write can show whether the disk is full.
func FreeBytes(dir string) (free uint64, ok bool) {
	usage, err := usageOf(dir)
	// Some file systems, such as ramfs, report that 0 of 0 bytes are free.
	if err != nil || usage == (Usage{}) {
		return 0, false
	}
	return max(usage.AvailBytes, PrivilegedFreeBytes(dir, usage)), true
}
