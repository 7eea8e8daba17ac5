package daemon

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/kvorum/kvorum/internal/util/budget"
)

func TestEarlyCollection(t *testing.T) {
	var c earlyCollection
	for _, step := range []struct {
		name                            string
		cycles                          uint64
		scannable, objects, goal, extra uint64 // MiB, with a live heap of 500
		start                           bool
	}{
		{"little to scan", 0, 63, 690, 700, 0, false},
		{"less than half is used", 0, 300, 599, 700, 0, false},
		{"half is used", 0, 300, 600, 700, 100, true},
		{"the excess does not feed itself", 0, 300, 660, 800, 40, false},
		{"beyond the real goal", 0, 300, 710, 740, 0, false},
		{"completed but not swept", 1, 300, 650, 700, 0, false},
		{"idle at the memory limit", 1, 300, 501, 500, 0, false},
		{"the next collection", 1, 300, 620, 700, 80, true},
	} {
		start, extra := c.update(heapUse{
			cycles: step.cycles, live: 500 << 20, scannable: step.scannable << 20,
			objects: step.objects << 20, goal: step.goal << 20,
		})
		if start != step.start || extra != step.extra<<20 {
			t.Errorf("%+v: got %v and %d MiB", step, start, extra>>20)
		}
	}
}

func TestEarlyCollectionRespectsLimits(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	limits := budget.LimitsFor(1<<30, 1<<20)
	for _, gomemlimit := range []int64{math.MaxInt64, 700 << 20} {
		m := &memoryManager{limits: limits, tuneGC: true, maxLimit: gomemlimit}
		now := heapUse{
			live: 200 << 20, scannable: 200 << 20, objects: 500 << 20, goal: 800 << 20,
			mapped: 500 << 20,
		}
		if !m.update(now) || m.limit > min(limits.UsableBytes, gomemlimit) {
			t.Errorf("GOMEMLIMIT=%d: no collection, or a limit of %d", gomemlimit, m.limit)
		}
	}
}
