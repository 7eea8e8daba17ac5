package member

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"unsafe"
)

// TestHeapInHugePages checks that huge pages are requested for the range into which the heap grows,
// until done is called.
func TestHeapInHugePages(t *testing.T) {
	if _, err := os.Stat(hugePagesFile); err != nil {
		t.Skip("this kernel has no huge pages: ", err)
	}
	percent := debug.SetGCPercent(-1) // the range is free as soon as markHeap returns
	defer debug.SetGCPercent(percent)
	// The runtime requests some huge pages for itself after the first GC. It has done so by the
	// start of the second.
	runtime.GC()
	runtime.GC()
	const size = 64 << 20
	before, _ := hugeMemory(t, nil)
	done := markHeap(size)
	if got, _ := hugeMemory(t, nil); got < before+size || got > before+size+hugePageBytes {
		t.Errorf("huge pages requested for %d bytes before and %d after, want %d more", before, got,
			size)
	}
	grows := false
	var blocks [][]byte
	for !grows && len(blocks) < 250 { // other tests may have left free ranges before it
		blocks = append(blocks, make([]byte, size/16))
		_, grows = hugeMemory(t, blocks[len(blocks)-1])
	}
	if !grows {
		t.Errorf("none of %d blocks was allocated in huge pages", len(blocks))
	}
	done()
	if got, _ := hugeMemory(t, nil); got != before {
		t.Errorf("huge pages are still requested for %d bytes", got)
	}
}

// hugeMemory returns the number of bytes for which huge pages are requested, and whether b ends in
// such a range. It reads the "hg" flag in /proc/self/smaps; see proc_pid_smaps(5).
func hugeMemory(t *testing.T, b []byte) (sum uintptr, has bool) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	last := uintptr(unsafe.Pointer(unsafe.SliceData(b))) + uintptr(len(b)) - 1
	var from, to uintptr
	for line := range strings.Lines(string(maps)) {
		var low, high uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x ", &low, &high); n == 2 {
			from, to = low, high
		}
		if strings.HasPrefix(line, "VmFlags:") && strings.Contains(line, " hg") {
			sum += to - from
			has = has || from <= last && last < to
		}
	}
	return sum, has
}
