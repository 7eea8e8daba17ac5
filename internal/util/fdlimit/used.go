package fdlimit

import "os"

// Used returns the number of open file descriptors, on systems that have /proc.
func Used() (used int, ok bool) {
	dir, err := os.Open("/proc/self/fd")
	if err != nil {
		return 0, false
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	return len(names), err == nil
}

// Usable returns how many descriptors can be open before client connections are rejected.
func Usable() (usable int, ok bool) {
	limit, ok := Limit()
	return Clients.below(limit), ok
}
