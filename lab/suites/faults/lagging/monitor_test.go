package lagging

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// memoryMonitor tracks the kernel threads that scan for unused memory (DAMON; see Linux's
// Documentation/mm/damon). Such a thread takes a CPU for several milliseconds at a time and slows
// the memory accesses of whatever runs next. The zero value tracks no threads.
type memoryMonitor struct{ stats []string }

// findMemoryMonitor finds the running DAMON threads.
func findMemoryMonitor() memoryMonitor { return findMonitor("/proc") }

func findMonitor(proc string) (m memoryMonitor) {
	names, _ := filepath.Glob(filepath.Join(proc, "[0-9]*", "comm"))
	for _, path := range names {
		if name, err := os.ReadFile(path); err == nil &&
			strings.HasPrefix(string(name), "kdamond") {
			m.stats = append(m.stats, filepath.Join(filepath.Dir(path), "schedstat"))
		}
	}
	return m
}

// ran returns the total CPU time of the threads so far.
func (m memoryMonitor) ran() (all time.Duration) {
	for _, path := range m.stats {
		text, _ := os.ReadFile(path)
		first, _, _ := strings.Cut(string(text), " ")
		ns, _ := strconv.ParseInt(first, 10, 64)
		all += time.Duration(ns)
	}
	return all
}

func TestMemoryMonitor(t *testing.T) {
	proc := t.TempDir()
	for id, thread := range map[string][2]string{
		"1": {"init\n", "7 7 7\n"}, "35": {"kdamond.0\n", "1500000 12 3\n"},
		"36": {"kdamond.1\n", "500000 1 1\n"},
	} {
		dir := filepath.Join(proc, id)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for i, name := range []string{"comm", "schedstat"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(thread[i]), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := findMonitor(proc).ran(); got != 2*time.Millisecond {
		t.Errorf("ran for %v, want 2ms", got)
	}
	if got := (memoryMonitor{}).ran(); got != 0 {
		t.Errorf("the zero value ran for %v, want 0", got)
	}
}
