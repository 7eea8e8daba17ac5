package daemon

import (
	"cmp"
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// memoryManager tunes the Go runtime of a process that runs only one member. Except for used and
// total, its fields belong to the goroutine that calls update.
type memoryManager struct {
	source *budgetSource
	limits sizing.Limits
	total  atomic.Int64 // limits.TotalBytes
	// used is the memory that the process cannot free: the live heap, the runtime's own memory, and
	// memory outside of the runtime.
	used atomic.Int64

	tuneGC   bool  // GOGC is not set
	maxLimit int64 // GOMEMLIMIT, or math.MaxInt64

	// leastGarbage is minGarbage or minSharedGarbage.
	leastGarbage uint64

	percent int   // the runtime's current GOGC
	limit   int64 // the runtime's current memory limit
	// rate is the recent peak of the allocation rate, in bytes per second.
	rate        uint64
	last        heapUse
	collectedAt time.Time // when the last garbage collection was noticed
	early       earlyCollection
	loading     bool // the member has not opened its database yet
}

// manageMemory determines the memory budget and stores it in cfg. Until stop is called, it keeps
// the Go runtime within the budget, which follows the container's limit, adjusts GOGC, and returns
// unused memory to the operating system. The caller sends the member on the opened channel once it
// has loaded its database; the memory used for loading is released at that point.
func manageMemory(
	flags *config.Config, cfg *node.Config, opened <-chan *node.Node,
) (stop func()) {
	s := &cfg.Server
	source := newBudgetSource(flags, s.MaxRequestBytes, s.Logger)
	s.MemoryBudgetBytes = source.first()
	cfg.MigrationMemory = migration.Memory{
		LimitBytes:  cmp.Or(source.limit, budget.MachineMemory(os.DirFS("/"))),
		BudgetBytes: flags.MemoryBudget(), MaxRequestBytes: s.MaxRequestBytes,
	}
	_, gogcSet := os.LookupEnv("GOGC")
	limit := debug.SetMemoryLimit(-1)
	m := &memoryManager{
		source: source, tuneGC: !gogcSet, percent: 100, maxLimit: limit, limit: limit,
		leastGarbage: minGarbage, loading: true,
	}
	m.setBudget(s.MemoryBudgetBytes)
	releaseExecutable()
	s.ProcessMemory, s.MemoryBudget = m.used.Load, m.total.Load
	m.update(readHeapUse())
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	collect := make(chan struct{}, 1)
	running.Go(func() {
		defer close(collect)
		m.run(ctx, opened, collect)
	})
	running.Go(func() { // separate, so that the updates continue during a collection
		for range collect {
			runtime.GC()
		}
	})
	return func() {
		cancel()
		running.Wait()
		debug.SetMemoryLimit(limit)
	}
}

// setBudget applies a memory budget to the process, and then publishes it to the member.
func (m *memoryManager) setBudget(totalBytes int64) {
	m.limits = sizing.LimitsFor(totalBytes, m.source.maxRequestBytes)
	if totalBytes != 0 {
		avoidHugePages()
		returnLargeBlocks()
	} else if m.limit != m.maxLimit {
		// Without a budget, the member derives its limits from the runtime's.
		debug.SetMemoryLimit(m.maxLimit)
		m.limit = m.maxLimit
	}
	m.total.Store(totalBytes)
}

func (m *memoryManager) run(
	ctx context.Context, opened <-chan *node.Node, collect chan<- struct{},
) {
	var member *node.Node
	ticker := time.Tick(heapSampleInterval)
	var lastRelease time.Time
	limitRead := time.Now()
	// past is a ring buffer of samples. Slots that are not filled yet represent an empty heap.
	var past [memoryRetention / heapSampleInterval]heapUse
	for slot := 0; ; {
		var check <-chan time.Time
		if m.early.goal != 0 {
			check = time.After(earlyCheckInterval)
		} else if m.tuneGC && m.rate >= burstRate {
			check = time.After(burstCheckInterval)
		}
		select {
		case <-ticker:
		case <-check:
			if now := readHeapUse(); m.early.end(now) {
				m.adjust(now)
			} else {
				m.adjustPercent(now)
			}
			continue
		case member = <-opened:
			m.early.goal = 0
			m.adjust(readHeapUse())
			debug.FreeOSMemory()
			releaseExecutable()
			m.loading = false
		case <-ctx.Done():
			return
		}
		if time.Since(limitRead) >= limitInterval {
			limitRead = time.Now()
			if total, changed := m.source.poll(); changed {
				m.setBudget(total)
			}
		}
		if m.leastGarbage = minGarbage; member != nil && member.HasTenants() {
			m.leastGarbage = minSharedGarbage
		}
		// The checks must not be blocked by another collection while the goal is doubled.
		if m.early.goal == 0 && m.isStale() {
			runtime.GC()
		}
		now := readHeapUse()
		release := now.shouldRelease(m.last, past[slot])
		if m.update(now) {
			wait.Signal(collect)
		}
		if release && m.early.goal == 0 && time.Since(lastRelease) >= memoryHorizon {
			if member != nil {
				member.ReleaseMemory()
			}
			debug.FreeOSMemory()
			lastRelease = time.Now()
		}
		past[slot], slot = now, (slot+1)%len(past)
	}
}

const (
	// minStaleAge and staleScanRate determine when a garbage collection is forced under pressure:
	// after a second, plus a second for each staleScanRate bytes that it has to scan.
	minStaleAge   = time.Second
	staleScanRate = 32 << 20
	// limitStep is the unit in which the runtime's memory limit changes. Each change briefly stops
	// all goroutines.
	limitStep = 1 << 20
)

// isStale reports whether the size of the live heap must be measured again. A member that rejects
// writes allocates little, so the runtime would not notice for minutes that memory was freed.
func (m *memoryManager) isStale() bool {
	return m.limits.TotalBytes != 0 && m.used.Load() >= admission.Shrinking.Threshold(m.limits) &&
		time.Since(m.collectedAt) >= minStaleAge+time.Duration(m.last.scannable/staleScanRate)*
			time.Second
}

// update adjusts the runtime to a new sample, and reports whether to start a garbage collection.
func (m *memoryManager) update(now heapUse) (collect bool) {
	if now.cycles != m.last.cycles {
		m.collectedAt = time.Now()
	}
	rate := (now.allocated - m.last.allocated) * uint64(time.Second/heapSampleInterval)
	m.rate, m.last = max(rate, m.rate-m.rate/16), now
	// An early collection takes longer, so more garbage counts as in use. Under pressure, that
	// could make the member reject writes.
	pressed := m.limits.TotalBytes != 0 && m.used.Load() >= admission.Throttling.Threshold(m.limits)
	collect = m.tuneGC && !m.loading && !pressed && m.early.begin(now, rate)
	m.adjust(now)
	return collect
}

// adjustPercent sets GOGC.
func (m *memoryManager) adjustPercent(now heapUse) {
	p := now.gcPercent(m.rate, m.leastGarbage) + now.percentOf(m.early.goal)
	if m.loading && m.limits.TotalBytes != 0 {
		p = max(p, loadingPercent)
	}
	if m.tuneGC && (p > m.percent+m.percent/8 || p < m.percent-m.percent/8) {
		debug.SetGCPercent(p)
		m.percent = p
	}
}

// adjust sets GOGC and the memory limit, and publishes the memory in use.
func (m *memoryManager) adjust(now heapUse) {
	m.adjustPercent(now)
	// In a build with cgo, Pebble allocates its memtables and block cache with malloc. The
	// runtime's limit does not cover them.
	anonymous, files := residentBytes()
	outside := max(anonymous-int64(now.mapped), 0)
	used := int64(now.live+now.overhead) + outside
	m.used.Store(used)
	limit := runtimeLimit(m.limits, used, outside, files, m.maxLimit)
	limit += min(int64(m.early.goal), m.maxLimit-limit)
	if limit != m.limit {
		debug.SetMemoryLimit(limit)
		m.limit = limit
	}
}

// runtimeLimit returns the memory limit for the Go runtime, given the memory in use, the part of it
// that is outside of the runtime, and the resident pages of files.
func runtimeLimit(l sizing.Limits, usedBytes, outsideBytes, fileBytes, maxLimit int64) int64 {
	if l.TotalBytes == 0 {
		return maxLimit
	}
	// Leave a tenth of the budget for what is allocated between two updates. The kernel can evict
	// file pages, so they never take the space that the garbage collector needs.
	margin := l.TotalBytes / 10
	usable := min(max(l.TotalBytes-margin-fileBytes, usedBytes+margin), l.UsableBytes)
	return min(max(usable-outsideBytes, usable/4)&^(limitStep-1), maxLimit)
}
