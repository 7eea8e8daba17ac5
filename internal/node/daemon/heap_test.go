package daemon

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestShouldRelease(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name              string
		now, last, before heapUse
		want              bool
	}{
		{
			"idle after a load", heapUse{allocated: 900 * mib, live: 160 * mib, held: 310 * mib},
			heapUse{}, heapUse{allocated: 900 * mib}, true,
		},
		{
			"all free memory was needed recently",
			heapUse{allocated: 1050 * mib, live: 160 * mib, held: 310 * mib},
			heapUse{}, heapUse{allocated: 900 * mib}, false,
		},
		{
			"only part was needed recently",
			heapUse{allocated: 1049 * mib, live: 160 * mib, held: 310 * mib}, heapUse{},
			heapUse{allocated: 900 * mib}, true,
		},
		{
			"just started", heapUse{allocated: 900 * mib, live: 160 * mib, held: 310 * mib},
			heapUse{}, heapUse{}, false,
		},
		{"too little to release", heapUse{live: 160 * mib, held: 169 * mib}, heapUse{}, heapUse{},
			false},
		{
			"one sixteenth of the live heap", heapUse{live: 160 * mib, held: 170 * mib}, heapUse{},
			heapUse{},
			true,
		},
		{"a small member", heapUse{live: 5 * mib, held: 8 * mib}, heapUse{}, heapUse{}, false},
		{
			"before the first collection", heapUse{allocated: 3 * mib, held: 3 * mib}, heapUse{},
			heapUse{allocated: 3 * mib}, false,
		},
		{
			"small amount, idle",
			heapUse{allocated: 90 * mib, live: 20 * mib, held: 40 * mib},
			heapUse{allocated: 90*mib - 80<<10}, heapUse{}, true,
		},
		{
			"small amount, needed soon",
			heapUse{allocated: 90 * mib, live: 20 * mib, held: 40 * mib},
			heapUse{allocated: 89 * mib}, heapUse{}, false,
		},
	} {
		if got := c.now.shouldRelease(c.last, c.before); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name                  string
		live, scannable, rate uint64
		want                  int
	}{
		{"before the first collection", 0, 0, 0, 100},
		{"light load", 8 * mib, 4 * mib, 2 * mib, 50},
		{"moderate load", 24 * mib, 6 * mib, 18 * mib, 37},
		{"saturated", 32 * mib, 16 * mib, 50 * mib, 50},
		{"a quarter of a second", 24 * mib, 4 * mib, 48 * mib, 50},
		{"Kubernetes traffic", 32 * mib, 8 * mib, 150 * mib, 87},
		{"Kubernetes traffic with large pods", 56 * mib, 12 * mib, 200 * mib, 71},
		{"a small heap", 8 * mib, 4 * mib, burstRate - 1, 125},
		{"events to many watchers", 14 * mib, 8 * mib, 200 * mib, 200},
		{"large values", 32 * mib, 16 * mib, 240 * mib, 93},
		{"large values in a small heap", 32 * mib, 16 * mib, 500 * mib, 100},
		{"large values at the limit", 128 * mib, 16 * mib, 1000 * mib, 50},
		{"large and idle", 1024 * mib, 900 * mib, 0, 50},
		{"large and saturated", 1024 * mib, 1008 * mib, 500 * mib, 50},
	} {
		use := heapUse{live: c.live, scannable: c.scannable}
		if got := use.gcPercent(c.rate, minGarbage); got != c.want {
			t.Errorf("%s: GOGC=%d, want %d", c.name, got, c.want)
		}
	}
}

// TestHeapUse checks that the runtime's metrics mean what shouldRelease assumes.
func TestHeapUse(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GC()
	before := readHeapUse()
	garbage := make([]byte, 100<<20)
	runtime.KeepAlive(garbage)
	full := readHeapUse()
	if full.allocated < before.allocated+99<<20 || full.held < full.live+99<<20 ||
		!full.shouldRelease(full, full) {
		t.Errorf("100 MiB of garbage later: %+v, before %+v", full, before)
	}
	debug.FreeOSMemory()
	if now := readHeapUse(); now.held > full.held-99<<20 || now.shouldRelease(now, now) {
		t.Errorf("after the release: %+v, before: %+v; memory would be released repeatedly", now,
			full)
	}
}
