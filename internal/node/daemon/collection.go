package daemon

// largeHeap is the scannable size from which the member starts garbage collections itself.
const largeHeap = 64 << 20

// earlyCollection keeps the garbage collections of a large heap from delaying requests.
//
// The runtime starts a collection when at most 30% of the space for garbage is left, and makes
// allocating goroutines do the work that seems unlikely to finish in time. It also underestimates
// the progress, because the leaves of the key index come first and are the slowest to scan. With
// millions of keys, requests then wait for hundreds of milliseconds, although idle cores could have
// done the work. The member therefore starts earlier, and overstates the remaining space. The
// excess shrinks with that space, so that a saturated member still ends near the real goal.
type earlyCollection struct {
	cycles uint64 // of the previous sample
	goal   uint64 // the real goal of the collection in progress, or 0 if there is none
}

// update reports whether to start a collection, and the bytes to add to the runtime's goal.
func (c *earlyCollection) update(now heapUse) (start bool, extra uint64) {
	switch {
	case now.cycles != c.cycles: // the sample may include the previous excess and unswept garbage
		c.cycles, c.goal = now.cycles, 0
	case c.goal == 0 && now.scannable >= largeHeap &&
		now.objects >= max(now.live/2+now.goal/2, now.live+minGarbage):
		c.goal, start = now.goal, true
	}
	return start, c.goal - min(c.goal, now.objects)
}
