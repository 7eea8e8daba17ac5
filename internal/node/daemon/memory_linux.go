package daemon

import (
	"bytes"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// anonymousBytes returns the resident memory of the process that is not backed by a file, or 0 if
// /proc is not mounted.
func anonymousBytes() int64 {
	var size, resident, shared int64
	text, _ := os.ReadFile("/proc/self/statm")
	if _, err := fmt.Sscan(string(text), &size, &resident, &shared); err != nil {
		return 0
	}
	return (resident - shared) * int64(os.Getpagesize())
}

// avoidHugePages turns off transparent huge pages for this process if the kernel would use them for
// all memory. The kernel would otherwise fill pages that the runtime has released back in.
func avoidHugePages() {
	modes, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if bytes.Contains(modes, []byte("[always]")) {
		// On failure, such pages count as memory outside of the runtime.
		_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	}
}
