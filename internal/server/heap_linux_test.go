package server

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"unsafe"
)

// TestHeapInHugePages: they are asked for as much as was said, where the heap grows,
// until it is done.
func TestHeapInHugePages(t *testing.T) {
	if _, err := os.Stat(hugePagesFile); err != nil {
		t.Skip("this kernel has no huge pages: ", err)
	}
	percent := debug.SetGCPercent(-1) // there is room as soon as markHeap returns
	defer debug.SetGCPercent(percent)
	// Then Go asks for some for itself. It may do so after GC has returned, but not after
	// the next one has begun.
	runtime.GC()
	runtime.GC()
	const size = 64 << 20
	before, _ := hugeMemory(t, nil)
	done := markHeap(size)
	if got, _ := hugeMemory(t, nil); got < before+size || got > before+size+hugePageBytes {
		t.Errorf("huge pages are asked for %d bytes and then %d, want %d more", before, got, size)
	}
	grows := false
	var blocks [][]byte
	for !grows && len(blocks) < 250 { // other tests may have left room before it
		blocks = append(blocks, make([]byte, size/16))
		_, grows = hugeMemory(t, blocks[len(blocks)-1])
	}
	if !grows {
		t.Errorf("%d blocks of memory lie elsewhere", len(blocks))
	}
	done()
	if got, _ := hugeMemory(t, nil); got != before {
		t.Errorf("they are still asked for %d bytes", got)
	}
}

// hugeMemory returns for how many bytes this process has asked for huge pages, and
// whether b ends there, by the "hg" in /proc/self/smaps, see proc_pid_smaps(5).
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
