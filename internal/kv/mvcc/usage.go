package mvcc

// Estimates for IndexBytes, for keys of 50 bytes.
const (
	indexKeyBytes      = 150
	indexRevisionBytes = 100
)

// IndexBytes estimates the memory of the key index, including the retained older revisions. It is
// safe for concurrent use.
func (s *State) IndexBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	older := max(len(s.superseded.blocks)*garbageBlock-s.superseded.head, 0)
	return int64(s.live.Len()+s.dead.Len())*indexKeyBytes + int64(older)*indexRevisionBytes
}

// ValueCache returns the memory that the value cache uses, and the number of values that were read
// from Pebble and could have been cached. It is safe for concurrent use.
func (s *State) ValueCache() (usedBytes int64, misses uint64) {
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used, c.misses
}

// ResizeValueCache sets the size of the value cache, and evicts values that no longer fit. It is
// safe for concurrent use.
func (s *State) ResizeValueCache(sizeBytes int64) {
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	c.budget = sizeBytes
	c.trim(sizeBytes)
}
