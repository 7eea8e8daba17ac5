package daemon

import "time"

const (
	// largeHeap is the scannable size from which the member starts garbage collections itself.
	largeHeap = 64 << 20
	// idleScanRate estimates the bytes per second that idle cores scan.
	idleScanRate = 192 << 20
	// earlyCheckInterval is the interval at which the heap is checked during an early collection.
	earlyCheckInterval = 10 * time.Millisecond
)

// suitsEarlyCollection reports whether the heap is large, and a collection can complete before
// spaceBytes are allocated at the given rate. A saturated member is left to the runtime: it has no
// idle cores, and all that it allocates during a collection counts as memory in use.
func (now heapUse) suitsEarlyCollection(rate, spaceBytes uint64) bool {
	return now.scannable >= largeHeap &&
		float64(rate)*float64(now.scannable)/idleScanRate < float64(spaceBytes)
}

// earlyCollection keeps the garbage collections of a large heap from delaying requests.
//
// The runtime starts a collection when at most 30% of the space for garbage is left, and makes
// allocating goroutines do the work that seems unlikely to finish in time. It also underestimates
// the progress, because the leaves of the key index come first and are the slowest to scan. With
// millions of keys, requests then wait for hundreds of milliseconds, although idle cores could have
// done the work. The member therefore starts when two thirds of the space are left, and doubles the
// runtime's goal until the collection completes or the heap reaches the real goal.
type earlyCollection struct {
	cycles uint64 // of the previous sample
	goal   uint64 // the real goal while it is doubled, or 0
	// overhead is from the start of the collection. Its growth, as by stacks, lowers the real goal.
	overhead uint64
}

// begin reports whether to start a collection, given the allocation rate in bytes per second.
func (c *earlyCollection) begin(now heapUse, rate uint64) bool {
	if c.end(now) || c.goal != 0 {
		return false
	}
	if now.cycles != c.cycles { // the sample may include unswept garbage
		c.cycles = now.cycles
		return false
	}
	// After two thirds, the runtime may have started a collection, and another would follow it.
	third := (now.goal - min(now.live, now.goal)) / 3
	if now.objects >= now.live+max(third, minGarbage) && now.objects < now.live+2*third &&
		now.suitsEarlyCollection(rate, now.goal-now.objects) {
		c.goal, c.overhead = now.goal, now.overhead
	}
	return c.goal != 0
}

// end reports whether the real goal must be restored.
func (c *earlyCollection) end(now heapUse) bool {
	if c.goal == 0 || now.cycles == c.cycles && now.objects+now.overhead < c.goal+c.overhead {
		return false
	}
	c.goal = 0
	return true
}
