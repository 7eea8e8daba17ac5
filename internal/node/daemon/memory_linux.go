package daemon

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// openStatm returns a descriptor that stays open, because opening the file would cost more than
// reading it, and an idle member reads it several times a second.
var openStatm = sync.OnceValues(func() (int, error) {
	return unix.Open("/proc/self/statm", unix.O_RDONLY|unix.O_CLOEXEC, 0)
})

// residentBytes returns the resident memory of the process that is anonymous, and that is backed by
// files. Both are 0 if /proc is not mounted.
func residentBytes() (anonymous, files int64) {
	fd, err := openStatm()
	if err != nil {
		return 0, 0
	}
	var text [128]byte // enough for the first three numbers
	n, err := unix.Pread(fd, text[:], 0)
	if err != nil {
		return 0, 0
	}
	var size, resident, shared int64
	if _, err := fmt.Sscan(string(text[:n]), &size, &resident, &shared); err != nil {
		return 0, 0
	}
	page := int64(os.Getpagesize())
	return (resident - shared) * page, shared * page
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

// releaseExecutable unmaps the pages of the executable, most of which are needed only to start. The
// kernel maps a page again when it is next used. The others stay in the page cache, from which the
// kernel evicts them before pages that are mapped.
func releaseExecutable() {
	executable, err := os.Executable()
	if err != nil {
		return
	}
	smaps, _ := os.ReadFile("/proc/self/smaps")
	for _, m := range unmodifiedMappings(string(smaps), executable) {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, unix.MADV_DONTNEED)
	}
}

// mapping is the address range [from, to).
type mapping struct{ from, to uintptr }

// unmodifiedMappings returns the read-only mappings of a file, given /proc/self/smaps. It omits
// those with private copies of pages, such as relocations, whose changes would be lost.
func unmodifiedMappings(smaps, file string) (all []mapping) {
	var current mapping
	readOnly := false
	for line := range strings.Lines(smaps) {
		switch fields := strings.Fields(line); {
		case len(fields) < 2:
		case !strings.HasSuffix(fields[0], ":"): // the first line of a mapping
			_, err := fmt.Sscanf(fields[0], "%x-%x", &current.from, &current.to)
			readOnly = err == nil && !strings.Contains(fields[1], "w") &&
				strings.HasSuffix(line, " "+file+"\n")
		case fields[0] == "Anonymous:":
			readOnly = readOnly && fields[1] == "0"
		case fields[0] == "Swap:" && fields[1] == "0" && readOnly: // follows Anonymous
			all = append(all, current)
		}
	}
	return all
}
