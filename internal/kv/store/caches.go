package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// blockCache is a Pebble block cache that can be resized. Pebble's own size is fixed, so the cache
// is created at its maximum, and the part above the current size is reserved.
type blockCache struct {
	pebbleCache
	maxBytes int64 // immutable

	mu        sync.Mutex
	sizeBytes int64  // at most maxBytes
	unreserve func() // releases the reservation of maxBytes-sizeBytes
}

// pebbleCache is a *pebble.Cache. Options must not reach that type; see package pebbledb.
type pebbleCache interface {
	Reserve(sizeBytes int) (release func())
	Unref()
}

// newBlockCache returns a cache of o.BlockCacheBytes. The caller must call Unref.
func (o Options) newBlockCache() *blockCache {
	c := &blockCache{maxBytes: max(o.BlockCacheBytes, o.MaxBlockCacheBytes), unreserve: func() {}}
	// Pebble charges memtables to the block cache, so add space for two: the active one and the one
	// being flushed.
	c.pebbleCache = pebble.NewCache(c.maxBytes + 2*int64(o.MemTableBytes))
	c.resize(o.BlockCacheBytes)
	return c
}

// blockCacheStep is the unit in which a block cache is resized, in bytes.
const blockCacheStep = 256 << 10

func (c *blockCache) resize(sizeBytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Rounding avoids a new reservation for each small change. The cache cannot exceed its maximum.
	sizeBytes = min(roundUp(sizeBytes, blockCacheStep), c.maxBytes)
	if sizeBytes == c.sizeBytes {
		return
	}
	c.unreserve() // first, because both reservations together would empty the cache
	c.unreserve = c.Reserve(int(c.maxBytes - sizeBytes))
	c.sizeBytes = sizeBytes
}

// roundUp returns the smallest multiple of unit, a power of two, that is at least n.
func roundUp(n, unit int64) int64 {
	return (n + unit - 1) &^ (unit - 1)
}

// caches measures the memory of the current database, and resizes its caches.
type caches struct {
	db      *database
	indexer *indexer
}

// ResizeCaches sets the sizes of the value cache and the block cache. Installing a snapshot resets
// them to the sizes in Options. It does nothing after Close.
func (c *caches) ResizeCaches(valueBytes, blockBytes int64) {
	g, err := c.db.acquireDatabase()
	if err != nil {
		return
	}
	defer c.db.release(g)
	g.state.ResizeValueCache(valueBytes)
	g.blocks.resize(blockBytes)
	g.db.SetCacheBytes(blockBytes)
}

// ResizeIndex changes Options.IndexBytes, until a snapshot is installed. It never waits for the
// disk.
func (c *caches) ResizeIndex(sizeBytes int64) {
	g := c.db.acquire()
	defer c.db.release(g)
	maySpill := g.state.ResizeIndex(sizeBytes)
	if maySpill {
		wait.Signal(c.indexer.due)
	}
}

// ValueCacheMisses returns the number of blocks that requests have read from Pebble.
// It restarts from zero when a snapshot is installed.
func (c *caches) ValueCacheMisses() uint64 {
	g := c.db.acquire()
	defer c.db.release(g)
	_, misses := g.state.ValueCache()
	return misses
}

// MemoryUse is the memory that a Store uses, in bytes. Index is an estimate.
type MemoryUse struct{ Index, ValueCache, BlockCache, MemTables int64 }

// MemoryUse returns the current memory use, which is zero after Close.
func (c *caches) MemoryUse() MemoryUse {
	g, err := c.db.acquireDatabase()
	if err != nil {
		return MemoryUse{}
	}
	defer c.db.release(g)
	m := c.db.fetchMetrics(g)
	values, _ := g.state.ValueCache()
	return MemoryUse{
		Index: g.indexBytes(), ValueCache: values, BlockCache: m.blockCacheBytes,
		MemTables: m.memTableBytes + m.zombieMemTableBytes,
	}
}

// IndexBytes is MemoryUse.Index. Unlike MemoryUse, it never waits for the disk.
func (c *caches) IndexBytes() int64 {
	g := c.db.acquire()
	defer c.db.release(g)
	return g.indexBytes()
}

func (g *generation) indexBytes() int64 {
	if !g.state.UsesDiskIndex() {
		return g.state.IndexBytes() // the leases share its keys
	}
	return g.state.IndexBytes() + g.leases.AttachedBytes()
}

// DropValueCache empties the value cache; see mvcc.State. It does nothing after Close.
func (c *caches) DropValueCache() {
	g, err := c.db.acquireDatabase()
	if err != nil {
		return
	}
	defer c.db.release(g)
	g.state.DropValueCache()
}
