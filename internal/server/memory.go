package server

import (
	"cmp"
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/ticker"
)

const (
	// memoryInterval is the interval at which the memory pressure and the cache sizes are updated.
	memoryInterval = 250 * time.Millisecond
	// minCacheBytes is the initial and the minimum size of each cache.
	minCacheBytes = 2 << 20
	// manyValueMisses is the number of misses per memoryInterval at which the value cache grows.
	// That many reads from Pebble take about 3% of a core.
	manyValueMisses = 500
	// blockCacheShare is the fraction of the database's logical size that the block cache uses
	// while reads from disk are rare.
	// The operating system caches the files too, so a miss costs little more than decompression.
	blockCacheShare = 64
	// historyReadCopies estimates the memory needed to read and encode a revision for a watcher,
	// as a multiple of the default maximum request size.
	historyReadCopies = 8
)

// MemoryLimits returns the limits that follow from the memory budget.
func (c Config) MemoryLimits() budget.Limits {
	return budget.LimitsFor(c.MemoryBudgetBytes, cmp.Or(c.MaxRequestBytes, DefaultMaxRequestBytes))
}

// Memory returns the governor of this member's memory budget.
func (s *Server) Memory() *budget.Governor { return s.memory }

// limitStore sets the sizes of the store's buffers and caches, unless they are configured.
func limitStore(opts *store.Options, l budget.Limits) {
	opts.MemTableBytes = cmp.Or(opts.MemTableBytes, uint64(l.MemTableBytes))
	opts.WriteBufferBytes = cmp.Or(opts.WriteBufferBytes, uint64(l.WriteBufferBytes))
	opts.ValueCacheBytes = cmp.Or(opts.ValueCacheBytes, minCacheBytes)
	opts.BlockCacheBytes = cmp.Or(opts.BlockCacheBytes, minCacheBytes)
	opts.MaxBlockCacheBytes = cmp.Or(opts.MaxBlockCacheBytes, l.BlockCacheBytes)
	opts.ResponseBytes = cmp.Or(opts.ResponseBytes, l.ResponseBytes)
	opts.IndexBuildBytes = cmp.Or(opts.IndexBuildBytes, l.UsableBytes/2)
	opts.HistoryIndexBytes = cmp.Or(opts.HistoryIndexBytes, l.UsableBytes/8)
}

// watchOptions returns the limits of the watch hub.
func (s *Server) watchOptions() watch.Options {
	l := s.memory.Limits
	return watch.Options{
		FragmentBytes: s.cfg.MaxRequestBytes + fragmentOverheadBytes, RingBytes: minCacheBytes,
		ResponseBytes: int(min(l.ResponseBytes/256, watch.DefaultResponseBytes)),
		// The events of a response are held as read and as encoded.
		RevisionBytes: int(l.ResponseBytes / 2), Watchers: s.memory.Watchers, Logger: s.cfg.Logger,
		HistoryReads:    int(max(l.ResponseBytes/(historyReadCopies*DefaultMaxRequestBytes), 2)),
		NoEarlyProgress: s.cfg.Tuning.NoEarlyProgress,
	}
}

// cacheSizes holds the current sizes of the caches, and their miss counters as of the last update.
type cacheSizes struct {
	valueBytes, blockBytes, watchBytes int64
	valueMisses, watchMisses           uint64
}

// runMemory updates the memory pressure and the cache sizes until ctx is canceled.
func (s *Server) runMemory(ctx context.Context) {
	tick := ticker.New(memoryInterval)
	defer tick.Stop()
	var caches cacheSizes
	for {
		select {
		case <-tick.C:
			s.resizeCaches(&caches, s.updatePressure())
		case <-ctx.Done():
			return
		}
	}
}

// updatePressure passes the memory use to the governor, and logs when it affects writes.
func (s *Server) updatePressure() budget.Pressure {
	l := s.memory.Limits
	if l.TotalBytes == 0 {
		return budget.Normal
	}
	before, used := s.memory.Pressure(), s.usedMemory()
	now := s.memory.Update(used)
	if now == before || max(now, before) < budget.Throttling {
		return now
	}
	log := s.cfg.Logger.With("memory-used", budget.FormatSize(used),
		"memory-budget", budget.FormatSize(l.TotalBytes))
	const advice = "delete keys and compact the history, or raise --memory-budget"
	switch now {
	case budget.Rejecting:
		log.Warn("memory budget exceeded; rejecting writes that add data", "advice", advice)
	case budget.Throttling:
		log.Warn("memory budget nearly exhausted; delaying writes that add data", "advice", advice)
	default:
		log.Info("memory pressure ended; accepting writes without delay")
	}
	return now
}

// resizeCaches makes each cache follow its working set.
func (s *Server) resizeCaches(c *cacheSizes, p budget.Pressure) {
	l := s.memory.Limits
	valueMisses, watchMisses := s.store.ValueCacheMisses(), s.hub.RingMisses()
	missing := valueMisses >= c.valueMisses+manyValueMisses
	c.valueBytes = p.CacheSize(c.valueBytes, minCacheBytes, l.ValueCacheBytes, missing)
	c.watchBytes = p.CacheSize(c.watchBytes, minCacheBytes, l.WatchCacheBytes,
		watchMisses > c.watchMisses)
	// A block holds many small values. Without the block cache, the first list of such keys would
	// decompress a block for each of them.
	dbBytes := s.store.LogicalBytes()
	usual := min(max(dbBytes/blockCacheShare, minCacheBytes), l.BlockCacheBytes)
	c.blockBytes = p.CacheSize(c.blockBytes, minCacheBytes,
		max(usual, min(dbBytes, l.ValueCacheBytes, l.BlockCacheBytes)),
		missing || c.blockBytes < usual/2)
	c.valueMisses, c.watchMisses = valueMisses, watchMisses
	s.store.ResizeCaches(c.valueBytes, c.blockBytes)
	s.hub.ResizeRing(int(c.watchBytes))
	if p == budget.Rejecting {
		// Cached values keep their keys in memory after a compaction, and no write evicts them.
		s.store.DropValueCache()
	}
}

// MemoryComponent is a part of a member's memory use.
type MemoryComponent struct {
	Name  string
	Bytes int64
}

// MemoryUse returns the memory that counts toward the budget, and its components. The component
// "other" is reported only if Config.ProcessMemory is set.
func (s *Server) MemoryUse() (usedBytes int64, components []MemoryComponent) {
	db := s.store.MemoryUse()
	components = []MemoryComponent{
		{"index", db.Index}, {"value_cache", db.ValueCache}, {"block_cache", db.BlockCache},
		{"memtables", db.MemTables}, {"watch_cache", int64(s.hub.RingBytes())},
		{"requests", s.memory.Requests.Used() + s.memory.Bodies.Used()},
		{"responses", s.memory.Responses.Used()},
	}
	for _, c := range components {
		usedBytes += c.Bytes
	}
	if s.cfg.ProcessMemory == nil {
		return usedBytes, components
	}
	measured := s.cfg.ProcessMemory()
	return measured, append(components, MemoryComponent{"other", max(measured-usedBytes, 0)})
}

// usedMemory is a cheaper way to obtain the first result of MemoryUse.
func (s *Server) usedMemory() int64 {
	if s.cfg.ProcessMemory != nil {
		return s.cfg.ProcessMemory()
	}
	used, _ := s.MemoryUse()
	return used
}
