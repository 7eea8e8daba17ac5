package index

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Cache is a size-limited FIFO cache of recently written or read values. The Writer and the readers
// share it.
//
// A value is stored in its Entry, where a reader finds it without a lock. The cache only tracks the
// order in which values are evicted:
//
//	0            head                     committed              len(queue)
//	|  evicted   |   may be evicted       |   not yet in Pebble  |
type Cache struct {
	mu     sync.Mutex
	budget int64 // bytes; only uncommitted values can exceed it
	// used is the cost of all slots from head onward, including those whose entry no longer has the
	// value.
	used  int64
	queue []cacheSlot // oldest first, starting at head
	head  int
	// committed is the queue position before which all values have been written to Pebble. Only
	// slots before it may be evicted.
	committed int
	large     []*Entry // values too large to cache, held until Pebble has them
	// misses counts the reads from Pebble that larger caches could have saved: the blocks of
	// values, a cursor's searches of the runs, and the lookups that find a key in them.
	misses atomic.Uint64
	// stored may use another 1/storedDivisor of the budget.
	stored storedCache
	// gaps has its own limit, maxGapBytes.
	gaps gapCache
	// Each store has its own pool, because a finder loses its positions if the runs differ.
	finders sync.Pool
}

// cacheSlot is an element of the cache's queue.
type cacheSlot struct {
	entry *Entry
	value *[]byte // the value that this slot pays for; the entry may have another by now
}

const (
	// cacheOverheadBytes is the cost of a cached value in addition to its length: the slice header,
	// the queue slot with its share of spare capacity, and allocator rounding.
	cacheOverheadBytes = 64
	// MaxCachedBytes is the size of the largest value that is cached.
	MaxCachedBytes = 4 << 10
	// storedDivisor limits the storedCache, which comes on top of the budget, to half of it.
	storedDivisor = 2
	// minShiftedSlots is the number of evicted slots below which the queue is not shifted.
	minShiftedSlots = 1024
)

func cacheCost(value []byte) int64 { return int64(len(value)) + cacheOverheadBytes }

// Add registers the value of a newly written entry. The value cannot be evicted before
// MarkCommitted is called.
func (c *Cache) Add(e *Entry) {
	value := e.value.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(*value) > MaxCachedBytes {
		c.large = append(c.large, e)
		return
	}
	c.pushLocked(e, value)
}

func (c *Cache) pushLocked(e *Entry, value *[]byte) {
	c.queue = append(c.queue, cacheSlot{e, value})
	c.used += cacheCost(*value)
}

// Keep caches a value that was read from Pebble, if it fits. It evicts other values only if
// mayEvict is set.
func (c *Cache) Keep(e *Entry, value []byte, mayEvict bool) {
	if len(value) > MaxCachedBytes || e.value.Load() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if mayEvict {
		c.trimLocked(c.budget - cacheCost(value))
	}
	if c.used+cacheCost(value) > c.budget {
		return
	}
	swapped := e.value.CompareAndSwap(nil, &value)
	if !swapped {
		return // another reader was faster
	}
	// The value is in Pebble, but the committed slots must remain a prefix of the queue.
	uncommitted := c.committed < len(c.queue)
	c.pushLocked(e, &value)
	if !uncommitted {
		c.committed = len(c.queue)
	}
}

// KeepCopy is like Keep without mayEvict, for a value whose memory will be reused.
func (c *Cache) KeepCopy(e *Entry, value []byte) {
	if len(value) > MaxCachedBytes || e.value.Load() != nil {
		return
	}
	c.mu.Lock()
	fits := c.used+cacheCost(value) <= c.budget
	c.mu.Unlock()
	if fits {
		c.Keep(e, bytes.Clone(value), false)
	}
}

// MarkCommitted records that all values can now be read from Pebble, and evicts values until the
// cache is within its budget.
func (c *Cache) MarkCommitted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.large {
		e.value.Store(nil)
	}
	clear(c.large)
	c.large = c.large[:0]
	c.committed = len(c.queue)
	c.trimLocked(c.budget)
	if assert.Enabled() {
		isEmpty := c.head == len(c.queue)
		assert.That(isEmpty == (c.used == 0), "%d cached values take %d bytes", len(c.queue)-c.head,
			c.used)
	}
}

// trimLocked evicts committed values, oldest first, until at most limit bytes are used.
func (c *Cache) trimLocked(limit int64) {
	for c.head < c.committed && c.used > limit {
		slot := &c.queue[c.head]
		slot.entry.value.CompareAndSwap(slot.value, nil)
		c.used -= cacheCost(*slot.value)
		*slot = cacheSlot{}
		c.head++
	}
	// Shifting only once half of the slots are free makes its cost constant for each value.
	if c.head > minShiftedSlots && c.head > len(c.queue)/2 {
		n := copy(c.queue, c.queue[c.head:])
		clear(c.queue[n:])
		c.queue = c.queue[:n]
		c.committed -= c.head
		c.head = 0
	}
}

// EvictAll evicts all values that can be read from Pebble.
func (c *Cache) EvictAll() {
	c.stored.trim(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trimLocked(0)
	if c.head == len(c.queue) {
		c.queue = nil // frees the slots too
		c.head = 0
		c.committed = 0
	}
}

// move transfers the cached value of an entry to its replacement. No Writer may be active.
func (c *Cache) move(from, to *Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value := from.value.Swap(nil)
	if value != nil {
		to.value.Store(value)
		c.pushLocked(to, value)
		c.committed = len(c.queue)
		c.trimLocked(c.budget) // the old slot keeps the old entry in memory
	}
}

// KeepStored caches the latest change of a key at a horizon, which was read from the disk index.
func (c *Cache) KeepStored(e *Entry, value []byte, horizon int64) {
	c.mu.Lock()
	maxBytes := c.budget / storedDivisor
	c.mu.Unlock()
	c.stored.keep(e, value, horizon, maxBytes)
}

// Usage returns the memory that depends on the budget, and the number of misses. That excludes the
// gaps, which have a fixed limit, and the large values, which are held only until their commit.
func (c *Cache) Usage() (usedBytes int64, misses uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used + c.stored.usedBytes(), c.misses.Load()
}

// Resize sets the budget, and evicts the values that no longer fit.
func (c *Cache) Resize(sizeBytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.budget = sizeBytes
	c.trimLocked(sizeBytes)
	c.stored.trim(sizeBytes / storedDivisor)
}

// MissesOf returns the misses that the read of a value counts as. The time of its decompression is
// proportional to its size.
func MissesOf(valueBytes int) int { return 1 + valueBytes/pebbledb.BlockBytes }

// CountMisses records n reads from Pebble that larger caches could have saved.
func (c *Cache) CountMisses(n int) { c.misses.Add(uint64(n)) }
