package daemon

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/raft/sizing"
)

func TestEarlyCollection(t *testing.T) {
	var c earlyCollection
	for _, step := range []struct {
		name                                 string
		cycles                               uint64
		scannable, objects, goal, rate, real uint64 // MiB, with a live heap of 500
		start                                bool
	}{
		{"little to scan", 0, 63, 690, 800, 50, 0, false},
		{"less than a third is used", 0, 256, 599, 800, 50, 0, false},
		{"saturated", 0, 256, 600, 800, 150, 0, false},
		{"too fast for the rest", 0, 256, 690, 800, 100, 0, false},
		{"the runtime may have started", 0, 256, 720, 800, 1, 0, false},
		{"a third is used", 0, 256, 600, 800, 50, 800, true},
		{"in progress", 0, 256, 799, 1600, 50, 800, false},
		{"at the real goal", 0, 256, 800, 1600, 50, 0, false},
		{"beyond the real goal", 0, 256, 810, 800, 50, 0, false},
		{"completed but not swept", 1, 256, 650, 800, 50, 0, false},
		{"idle at the memory limit", 1, 256, 502, 503, 0, 0, false},
		{"the next collection", 1, 256, 620, 700, 50, 700, true},
		{"completed", 2, 256, 650, 1400, 50, 0, false},
	} {
		start := c.begin(heapUse{
			cycles: step.cycles, live: 500 << 20, scannable: step.scannable << 20,
			objects: step.objects << 20, goal: step.goal << 20,
		}, step.rate<<20)
		if start != step.start || c.goal != step.real<<20 {
			t.Errorf("%+v: got %v and %d MiB", step, start, c.goal>>20)
		}
	}
}

func TestEarlyCollectionRespectsLimits(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	limits := sizing.LimitsFor(1<<30, 1<<20)
	for _, gomemlimit := range []int64{math.MaxInt64, 700 << 20} {
		m := &memoryManager{limits: limits, tuneGC: true, maxLimit: gomemlimit}
		now := heapUse{
			live: 200 << 20, scannable: 200 << 20, objects: 500 << 20, goal: 800 << 20,
			mapped: 500 << 20,
		}
		if !m.update(now) || m.limit > gomemlimit {
			t.Errorf("GOMEMLIMIT=%d: no collection, or a limit of %d", gomemlimit, m.limit)
		}
		if now.overhead = now.goal - now.objects; m.update(now) || m.limit > limits.UsableBytes {
			t.Errorf("GOMEMLIMIT=%d: a limit of %d at the real goal", gomemlimit, m.limit)
		}
		m.used.Store(admission.Throttling.Threshold(limits))
		if m.update(now) {
			t.Error("a collection started early although writes are throttled")
		}
	}
}
