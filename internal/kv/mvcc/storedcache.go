package mvcc

import "sync"

// storedEntryBytes is the memory of a storedCache entry besides its key and value.
const storedEntryBytes = 160

// storedCache holds entries from the disk index with their values, so that a frequently read key
// needs no disk access although it does not change. Each is its key's latest change at one horizon.
// It is safe for concurrent use.
type storedCache struct {
	mu      sync.Mutex
	horizon int64
	// When newer is full, it replaces older.
	newer, older           map[string]*entry
	newerBytes, olderBytes int64
}

// get returns the entry of a key at a horizon, or nil if it is not cached.
func (c *storedCache) get(key string, horizon int64) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if horizon != c.horizon {
		return nil
	}
	if e := c.newer[key]; e != nil {
		return e
	}
	return c.older[key]
}

// keep caches a key's latest change at a horizon, within a total of maxBytes.
func (c *storedCache) keep(e *entry, value []byte, horizon, maxBytes int64) {
	cost := int64(storedEntryBytes + len(e.key) + len(value))
	c.mu.Lock()
	defer c.mu.Unlock()
	if horizon > c.horizon {
		c.horizon = horizon
		c.trimLocked(0)
	}
	if horizon < c.horizon || c.newer[e.key] != nil || len(value) > maxCachedBytes ||
		cost > maxBytes/2 {
		return
	}
	if c.newer == nil || c.newerBytes+cost > maxBytes/2 {
		c.older, c.olderBytes = c.newer, c.newerBytes
		c.newer, c.newerBytes = make(map[string]*entry), 0
	}
	e.value.CompareAndSwap(nil, &value)
	c.newer[e.key] = e
	c.newerBytes += cost
}

// trim evicts entries until at most maxBytes are used.
func (c *storedCache) trim(maxBytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trimLocked(maxBytes)
}

func (c *storedCache) trimLocked(maxBytes int64) {
	if c.newerBytes+c.olderBytes > maxBytes {
		c.older, c.olderBytes = nil, 0
	}
	if c.newerBytes > maxBytes {
		c.newer, c.newerBytes = nil, 0
	}
}

func (c *storedCache) usedBytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newerBytes + c.olderBytes
}
