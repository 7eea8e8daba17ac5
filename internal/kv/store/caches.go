package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// blockCache is a Pebble block cache that can be resized. Pebble's own size is fixed, so the cache
// is created at its maximum, and the part that is not wanted is reserved.
type blockCache struct {
	*pebble.Cache
	maxBytes int64

	mu        sync.Mutex
	sizeBytes int64
	unreserve func()
}

// newBlockCache returns a cache of o.BlockCacheBytes. The caller must call Unref.
func (o Options) newBlockCache() *blockCache {
	c := &blockCache{maxBytes: max(o.BlockCacheBytes, o.MaxBlockCacheBytes), unreserve: func() {}}
	// Pebble charges memtables to the block cache, so add space for two: the active one and the one
	// being flushed.
	c.Cache = pebble.NewCache(c.maxBytes + 2*int64(o.MemTableBytes))
	c.resize(o.BlockCacheBytes)
	return c
}

// blockCacheStep is the unit in which a block cache is resized.
const blockCacheStep = 256 << 10

func (c *blockCache) resize(sizeBytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sizeBytes = min((sizeBytes+blockCacheStep-1)&^(blockCacheStep-1), c.maxBytes)
	if sizeBytes != c.sizeBytes {
		c.unreserve() // first, because both reservations together would empty the cache
		c.sizeBytes, c.unreserve = sizeBytes, c.Reserve(int(c.maxBytes-sizeBytes))
	}
}

// ResizeCaches sets the sizes of the value cache and the block cache. Installing a snapshot resets
// them to the sizes in Options. It does nothing after Close.
func (s *Store) ResizeCaches(valueBytes, blockBytes int64) {
	g, err := s.acquireDatabase()
	if err != nil {
		return
	}
	defer s.release(g)
	g.state.ResizeValueCache(valueBytes)
	g.blocks.resize(blockBytes)
}

// ValueCacheMisses returns the number of small values that requests have read from Pebble.
// It restarts from zero when a snapshot is installed.
func (s *Store) ValueCacheMisses() uint64 {
	g := s.generation()
	defer s.release(g)
	_, misses := g.state.ValueCache()
	return misses
}

// MemoryUse is the memory that a Store uses, in bytes. Index is an estimate.
type MemoryUse struct{ Index, ValueCache, BlockCache, MemTables int64 }

// MemoryUse returns the current memory use, which is zero after Close.
func (s *Store) MemoryUse() MemoryUse {
	g, err := s.acquireDatabase()
	if err != nil {
		return MemoryUse{}
	}
	defer s.release(g)
	m := g.db.Metrics()
	values, _ := g.state.ValueCache()
	return MemoryUse{
		Index: g.state.IndexBytes(), ValueCache: values, BlockCache: m.BlockCache.Size,
		MemTables: int64(m.MemTable.Size + m.MemTable.ZombieSize),
	}
}

// IndexBytes is MemoryUse.Index. Unlike MemoryUse, it never waits for the disk.
func (s *Store) IndexBytes() int64 {
	g := s.generation()
	defer s.release(g)
	return g.state.IndexBytes()
}

// IndexPressureBytes returns the memory of the key index that can justify a compaction. Once the
// index of the history can move to disk, a compaction frees only what has stayed in memory.
func (s *Store) IndexPressureBytes() int64 {
	g := s.generation()
	defer s.release(g)
	if s.level.Load() < summaryLevel {
		return g.state.IndexBytes()
	}
	return g.state.HistoryIndexBytes()
}
