package index

import "sync"

// storedEntryBytes is the memory of a storedCache entry besides its key and value.
const storedEntryBytes = 160

// storedCache holds entries from the disk index with their values, so that a frequently read key
// needs no disk access although it does not change. Each is its key's latest change at one horizon.
// It is safe for concurrent use.
type storedCache struct {
	mu sync.Mutex
	// horizon is that of all entries. A later one may have newer changes of their keys.
	horizon int64
	// When newer is full, it replaces older. That evicts without tracking the use of each entry.
	newer, older           map[string]*Entry
	newerBytes, olderBytes int64
}

// get returns the entry of a key at a horizon, or nil if it is not cached.
func (c *storedCache) get(key string, horizon int64) *Entry {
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
func (c *storedCache) keep(e *Entry, value []byte, horizon, maxBytes int64) {
	cost := int64(storedEntryBytes + len(e.Key) + len(value))
	c.mu.Lock()
	defer c.mu.Unlock()
	if horizon > c.horizon {
		c.horizon = horizon
		c.trimLocked(0)
	}
	maxMapBytes := maxBytes / 2 // newer and older get half each
	switch {
	case horizon < c.horizon:
		return // the read began before the last spill, so e may be out of date
	case c.newer[e.Key] != nil:
		return // another reader was faster
	case len(value) > MaxCachedBytes || cost > maxMapBytes:
		return
	}
	if c.newer == nil || c.newerBytes+cost > maxMapBytes {
		c.older, c.olderBytes = c.newer, c.newerBytes
		c.newer = make(map[string]*Entry)
		c.newerBytes = 0
	}
	e.value.CompareAndSwap(nil, &value)
	c.newer[e.Key] = e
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
