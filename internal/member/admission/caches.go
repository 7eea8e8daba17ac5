package admission

import (
	"math"

	"github.com/kvorum/kvorum/internal/raft/sizing"
)

const (
	// MinCacheBytes is the initial and the minimum size of each cache.
	MinCacheBytes = 2 << 20
	// minIndexBytes is the least memory for a key index. Less would make its runs on disk tiny.
	minIndexBytes = 1 << 20
	// manyValueMisses is the number of misses per sampleInterval at which the value cache and
	// the block cache grow. That many reads from Pebble take about 3% of a core.
	manyValueMisses = 500
	// missSamples is the number of samples over which those misses are averaged, so that an
	// occasional read of less than 2,000 blocks does not grow the caches.
	missSamples = 4
	// blockCacheShare is the fraction of the database's logical size that the block cache uses
	// while reads from disk are rare, up to maxUsualBlockBytes.
	blockCacheShare    = 64
	maxUsualBlockBytes = 256 << 20
	// cacheDecay is the fraction of its size that a cache loses per sampleInterval while it is
	// large enough. The size halves in 90 seconds.
	cacheDecay = 512
)

// caches holds the sizes of a member's caches, and their miss counters as of the last sample.
type caches struct {
	valueBytes, blockBytes, watchBytes int64
	valueMisses, watchMisses           uint64
	averageMisses                      uint64 // of the value cache, per sample
}

// sampleValueMisses records the value cache's counter, and reports whether misses are frequent.
func (c *caches) sampleValueMisses(total uint64) bool {
	misses := total - min(c.valueMisses, total) // installing a snapshot resets the counter
	c.valueMisses, c.averageMisses = total, (c.averageMisses*(missSamples-1)+misses)/missSamples
	return min(misses, c.averageMisses) >= manyValueMisses
}

// grownBytes returns the amount by which the caches exceed their minimum.
func (c *caches) grownBytes() int64 {
	return max(c.valueBytes+c.blockBytes+c.watchBytes-3*MinCacheBytes, 0)
}

// resizeCachesLocked makes each cache follow its working set. Under a budget, the caches of all
// members together may grow by a quarter of the usable memory, which is what one member's can.
func (c *Controller) resizeCachesLocked() {
	s := cacheSizer{pressure: c.Pressure(), freeBytes: math.MaxInt64}
	for m := range c.members {
		s.databaseBytes += m.member.Store.LogicalBytes()
	}
	if c.Limits().TotalBytes != 0 {
		s.freeBytes = c.Limits().UsableBytes / 4
		for m := range c.members {
			s.freeBytes -= m.caches.grownBytes()
		}
	}
	for m := range c.members {
		m.resizeCaches(&s)
	}
}

func (c *Cluster) resizeCaches(s *cacheSizer) {
	l, store, hub, sizes := c.limits.Load(), c.member.Store, c.member.Hub, &c.caches
	missing, watchMisses := sizes.sampleValueMisses(store.ValueCacheMisses()), hub.RingMisses()
	sizes.valueBytes = s.next(sizes.valueBytes, l.ValueCacheBytes, missing)
	sizes.watchBytes = s.next(sizes.watchBytes, l.WatchCacheBytes, watchMisses > sizes.watchMisses)
	sizes.blockBytes = s.nextBlocks(sizes.blockBytes, store.LogicalBytes(), l, missing)
	sizes.watchMisses = watchMisses
	store.ResizeCaches(sizes.valueBytes, sizes.blockBytes)
	hub.ResizeRing(int(sizes.watchBytes))
	if s.pressure == Rejecting {
		// Cached values keep their keys in memory after a compaction, and no write evicts them.
		store.DropValueCache()
	}
}

// resizeIndexesLocked divides the memory for key indexes. Each member may use what the others
// leave, and at least an equal part. The rest of its index moves to disk.
func (c *Controller) resizeIndexesLocked() {
	total, used := c.Limits().IndexBytes, int64(0)
	for m := range c.members {
		used += m.member.Store.IndexBytes()
	}
	for m := range c.members {
		s := m.member.Store
		s.ResizeIndex(indexShare(total, used-s.IndexBytes(), len(c.members)))
	}
}

func indexShare(totalBytes, othersBytes int64, members int) int64 {
	return max(totalBytes-max(othersBytes, 0), totalBytes/int64(members), minIndexBytes)
}

// cacheSizer distributes freeBytes among the caches.
type cacheSizer struct {
	pressure  Pressure
	freeBytes int64
	// databaseBytes is the logical size of all members' databases.
	databaseBytes int64
}

// nextBlocks returns the next size of a block cache. Values are stored in the order of their
// revisions, so a list decompresses a block for each key, which takes several times as long as etcd
// needs for its mapped file. While misses are frequent, the cache may therefore hold the whole
// database. It grows in one step, because it takes memory only for the blocks that are read.
func (s *cacheSizer) nextBlocks(sizeBytes, dbBytes int64, l *sizing.Limits, missing bool) int64 {
	share := float64(dbBytes) / float64(max(s.databaseBytes, 1))
	maxBytes := max(int64(share*float64(l.BlockCacheBytes)), l.ValueCacheBytes)
	maxBytes = min(maxBytes, max(dbBytes, MinCacheBytes), l.BlockCacheBytes)
	if missing && s.pressure < Shrinking {
		growth := max(min(maxBytes-sizeBytes, s.freeBytes), 0)
		sizeBytes += growth
		s.freeBytes -= growth
	}
	usual := min(dbBytes/blockCacheShare, maxUsualBlockBytes)
	return s.next(sizeBytes, maxBytes, sizeBytes < usual/2)
}

// next returns the next size of a cache. It doubles if it is too small, shrinks slowly otherwise,
// and halves under pressure.
func (s *cacheSizer) next(sizeBytes, maxBytes int64, tooSmall bool) int64 {
	switch growth := min(sizeBytes, maxBytes-sizeBytes); {
	case s.pressure >= Shrinking:
		sizeBytes /= 2
	case tooSmall && growth <= s.freeBytes:
		sizeBytes += growth
		s.freeBytes -= max(growth, 0)
	default:
		sizeBytes -= sizeBytes / cacheDecay
	}
	return min(max(sizeBytes, MinCacheBytes), maxBytes)
}
