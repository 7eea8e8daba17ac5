package member

import (
	"bytes"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	hugePageBytes = 2 << 20
	hugePagesFile = "/sys/kernel/mm/transparent_hugepage/enabled"
	// minHugeBytes is the smallest heap growth that justifies requesting huge pages, which costs a
	// garbage collection.
	minHugeBytes = 32 << 20
	// hugeShare limits the request to this fraction of physical memory and of the Go memory limit.
	// The kernel refuses mappings much larger than physical memory.
	hugeShare = 4
)

// growInHugePages makes the next size bytes of heap growth use transparent huge pages until done is
// called, if the kernel is in madvise mode. On a virtual machine a page fault can take ten
// microseconds regardless of page size, which was half the startup time with a million keys.
func growInHugePages(size int) (done func()) {
	if modes, _ := os.ReadFile(hugePagesFile); !bytes.Contains(modes, []byte("[madvise]")) {
		return func() {}
	}
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return func() {}
	}
	size = min(size, int(machine.Totalram*uint64(machine.Unit))/hugeShare,
		int(debug.SetMemoryLimit(-1)/hugeShare))
	if size < minHugeBytes {
		return func() {}
	}
	return markHeap(size)
}

// markHeap requests huge pages for the address range into which the heap will grow. Go does not
// expose that range, but a large allocation reserves it without touching the memory, and frees it
// for reuse when collected.
func markHeap(size int) (done func()) {
	var room strings.Builder // does not zero its memory
	room.Grow(size + hugePageBytes)
	_ = room.WriteByte(0)
	from := (uintptr(unsafe.Pointer(unsafe.StringData(room.String()))) +
		hugePageBytes - 1) &^ (hugePageBytes - 1)
	advise := func(advice uintptr) {
		// On failure the kernel keeps using small pages.
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, from, uintptr(size)&^(hugePageBytes-1), advice)
	}
	advise(unix.MADV_HUGEPAGE)
	runtime.KeepAlive(room.String())
	runtime.GC()
	// Turn huge pages off when done. Otherwise the kernel would eventually collapse partly released
	// pages into huge pages again.
	return func() { advise(unix.MADV_NOHUGEPAGE) }
}
