package daemon

import (
	"runtime/metrics"
	"time"
)

// The Go runtime retains freed memory, roughly as much as the live heap, for future allocations. A
// member that is idle after loading a million keys would occupy twice the memory that its store
// needs. The member therefore returns memory that it will not need soon to the operating system.
const (
	// heapSampleInterval is the interval between samples of the heap.
	heapSampleInterval = 250 * time.Millisecond
	// memoryRetention is how long free memory is kept for the next burst of requests. Obtaining it
	// from the operating system again slowed the first seconds of a burst by 20%.
	memoryRetention = 2 * time.Minute
	// burstMemory is the smallest amount of free memory that is retained for bursts. A smaller
	// amount is cheap to obtain again, and would dominate the footprint of a member with a small
	// store. It is therefore released if, at the current allocation rate, using it up would take
	// memoryHorizon or longer. memoryHorizon is also the minimum time between releases, because
	// each one costs a garbage collection and small bursts may follow.
	burstMemory   = 32 << 20
	memoryHorizon = time.Minute
	// minRelease is the smallest amount that justifies the garbage collection needed to release it.
	minRelease = 4 << 20
)

// Garbage saves CPU only in proportion to the work of a collection, which depends on the objects
// that contain pointers, and to the allocation rate. The allowance for garbage follows both.
const (
	// proportionalRate is the allocation rate, in bytes per second, at which the allowance equals
	// the scannable heap. Collections then take about 2% of a core at any rate.
	proportionalRate = 12 << 20
	// minGarbage is the lowest allowance. minSharedGarbage replaces it in a process with logical
	// clusters, where a burst of one tenant would otherwise start collections that delay all.
	minGarbage       = 4 << 20
	minSharedGarbage = 32 << 20
	// maxExtraGarbage is how far the allowance may exceed half of the scannable heap.
	maxExtraGarbage = 8 << 20
	// Large values are allocated at hundreds of megabytes per second, but leave the scannable heap
	// small. The allowance therefore also lasts for 1/maxCollections of a second, up to
	// maxBurstGarbage. Below burstRate, it stays within the live heap, because GOGC is a ratio: a
	// high one would multiply the growth of a small heap before the next sample.
	maxCollections  = 8
	maxBurstGarbage = 64 << 20
	// Up to cheapGarbage, plus the live heap beyond smallHeap, it lasts twice as long. More would
	// raise the peak memory of a small Kubernetes cluster's member above etcd's.
	cheapGarbage = 28 << 20
	smallHeap    = 44 << 20
	// From burstRate, in bytes per second, GOGC follows the live heap at burstCheckInterval. Even a
	// small heap can then have cheapGarbage.
	burstRate          = 64 << 20
	burstCheckInterval = 25 * time.Millisecond
	// minLiveHeap is the lower bound on the live heap size in the computation of GOGC.
	minLiveHeap = 4 << 20
)

// loadingPercent is the lowest GOGC while a member with a budget loads its database. Most of what
// it allocates then stays in use, and the runtime's memory limit bounds the rest.
const loadingPercent = 100

// heapUse is a sample of the Go heap, in bytes.
type heapUse struct {
	allocated uint64 // cumulative
	live      uint64 // after the last garbage collection
	objects   uint64 // live objects and garbage
	goal      uint64 // the size of objects at which the next collection should end
	// held counts live objects, garbage and free memory. It excludes fragmentation, which cannot be
	// released.
	held uint64
	// scannable is the part of the heap, stacks and globals that a garbage collection has to scan.
	scannable uint64
	// mapped is all memory that the runtime has not returned to the operating system, and overhead
	// is the part of it outside of the heap, such as stacks.
	mapped, overhead uint64
	cycles           uint64 // number of completed garbage collections
}

func readHeapUse() heapUse {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/total:bytes"}, {Name: "/gc/scan/total:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/goal:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) uint64 { return samples[i].Value.Uint64() }
	held, mapped := value(2)+value(3), value(6)-value(5)
	return heapUse{
		allocated: value(0), live: value(1), held: held, scannable: min(value(7), value(1)),
		mapped: mapped, overhead: mapped - held - value(4), cycles: value(8),
		objects: value(2), goal: value(9),
	}
}

// shouldRelease reports whether enough memory is free or garbage, and unlikely to be needed soon,
// to return it to the operating system. last is the previous sample, and before is the sample from
// memoryRetention ago.
func (now heapUse) shouldRelease(last, before heapUse) bool {
	free := now.held - now.live
	switch {
	case now.held < now.live+max(minRelease, now.live/16):
		return false
	case free < burstMemory:
		return (now.allocated-last.allocated)*uint64(memoryHorizon/heapSampleInterval) < free
	}
	return now.allocated-before.allocated < free
}

// gcPercent returns the GOGC value for an allocation rate in bytes per second, and a lowest
// allowance in bytes.
func (now heapUse) gcPercent(rate, least uint64) int {
	garbage := uint64(float64(now.scannable) * float64(rate) / proportionalRate)
	cheap := cheapGarbage + now.live - min(now.live, smallHeap)
	burst := max(rate/maxCollections, min(2*rate/maxCollections, cheap))
	limit := min(now.live, maxBurstGarbage)
	if rate >= burstRate {
		limit = max(limit, cheapGarbage)
	}
	garbage = max(min(garbage, now.scannable/2+maxExtraGarbage), now.live/4, least,
		min(burst, limit))
	if now.suitsEarlyCollection(rate, 2*garbage*2/3) {
		garbage *= 2 // the collection starts after a third of it
	}
	return now.percentOf(garbage)
}

// percentOf converts bytes of garbage to the unit of GOGC.
func (now heapUse) percentOf(garbage uint64) int {
	return int(100 * garbage / max(now.live, minLiveHeap))
}
