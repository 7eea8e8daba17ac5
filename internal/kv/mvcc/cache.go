package mvcc

import (
	"sync"
	"sync/atomic"
)

// cache is a size-limited FIFO cache of recently written or read values. The Writer and the readers
// share it.
type cache struct {
	mu     sync.Mutex
	budget int64
	// used is the cost of all slots from head onward, including those whose entry no longer has the
	// value.
	used  int64
	queue []cacheSlot // oldest first, starting at head
	head  int
	// committed is the queue position before which all values have been written to Pebble. Only
	// slots before it may be evicted.
	committed int
	large     []*entry      // values too large to cache, held until Pebble has them
	misses    atomic.Uint64 // values of up to maxMissBytes that requests have read from Pebble
	// stored may use another 1/storedShare of the budget.
	stored storedCache
}

// cacheSlot is an element of the cache's queue.
type cacheSlot struct {
	entry *entry
	value *[]byte
}

const (
	// cacheOverheadBytes is the cost of a cached value in addition to its length: the slice header,
	// the queue slot with its share of spare capacity, and allocator rounding.
	cacheOverheadBytes = 64
	// maxCachedBytes is the size of the largest value that is cached.
	maxCachedBytes = 4 << 10
	// maxMissBytes is the size of the largest value whose read from Pebble calls for larger caches.
	// Reading a larger one costs little compared with sending it.
	maxMissBytes = 8 << 10
	storedShare  = 2
)

func cacheCost(value []byte) int64 { return int64(len(value)) + cacheOverheadBytes }

// add registers the value of a newly written entry. The value cannot be evicted before
// markCommitted is called.
func (c *cache) add(e *entry) {
	value := e.value.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(*value) > maxCachedBytes {
		c.large = append(c.large, e)
		return
	}
	c.push(e, value)
}

func (c *cache) push(e *entry, value *[]byte) {
	c.queue = append(c.queue, cacheSlot{e, value})
	c.used += cacheCost(*value)
}

// keep caches a value that was read from Pebble, if it fits. It evicts other values only if
// mayEvict is set.
func (c *cache) keep(e *entry, value []byte, mayEvict bool) {
	if len(value) > maxCachedBytes || e.value.Load() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if mayEvict {
		c.trim(c.budget - cacheCost(value))
	}
	if c.used+cacheCost(value) > c.budget || !e.value.CompareAndSwap(nil, &value) {
		return
	}
	uncommitted := c.committed < len(c.queue)
	c.push(e, &value)
	if !uncommitted {
		c.committed = len(c.queue)
	}
}

// markCommitted records that all values can now be read from Pebble, and evicts values until the
// cache is within its budget.
func (c *cache) markCommitted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.large {
		e.value.Store(nil)
	}
	clear(c.large)
	c.large = c.large[:0]
	c.committed = len(c.queue)
	c.trim(c.budget)
}

// trim evicts committed values, oldest first, until at most limit bytes are used.
func (c *cache) trim(limit int64) {
	for c.head < c.committed && c.used > limit {
		pos := &c.queue[c.head]
		pos.entry.value.CompareAndSwap(pos.value, nil)
		c.used -= cacheCost(*pos.value)
		*pos = cacheSlot{}
		c.head++
	}
	if c.head > 1024 && c.head > len(c.queue)/2 {
		n := copy(c.queue, c.queue[c.head:])
		clear(c.queue[n:])
		c.queue, c.committed, c.head = c.queue[:n], c.committed-c.head, 0
	}
}

// evictAll evicts all values that can be read from Pebble.
func (c *cache) evictAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trim(0); c.head == len(c.queue) {
		c.queue, c.head, c.committed = nil, 0, 0
	}
}

// move transfers the cached value of an entry to its replacement. No Writer may be active.
func (c *cache) move(from, to *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if value := from.value.Swap(nil); value != nil {
		to.value.Store(value)
		c.push(to, value)
		c.committed = len(c.queue)
		c.trim(c.budget) // the old slot keeps the old entry in memory
	}
}

// keepStored caches the latest change of a key at a horizon, which was read from the disk index.
func (c *cache) keepStored(e *entry, value []byte, horizon int64) {
	c.mu.Lock()
	maxBytes := c.budget / storedShare
	c.mu.Unlock()
	c.stored.keep(e, value, horizon, maxBytes)
}
