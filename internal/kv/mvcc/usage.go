package mvcc

const (
	// indexKeyBytes and indexRevisionBytes estimate the memory of a key, without its name, and of
	// an older revision.
	indexKeyBytes      = 100
	indexRevisionBytes = 100
	// keySamples is the number of keys from which the average length of a key is estimated.
	keySamples = 64
)

// IndexBytes estimates the memory of the key index, including the retained older revisions. It is
// safe for concurrent use.
func (s *State) IndexBytes() int64 {
	s.mu.RLock()
	keys := s.live.memoryBytes()
	s.mu.RUnlock()
	return keys + s.HistoryIndexBytes()
}

// HistoryIndexBytes is the part of IndexBytes that a compaction can free.
func (s *State) HistoryIndexBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	older := max(len(s.superseded.blocks)*garbageBlock-s.superseded.head, 0)
	return s.dead.memoryBytes() + int64(older)*indexRevisionBytes
}

// memoryBytes estimates the memory of the tree from evenly spaced keys.
func (t *tree) memoryBytes() int64 {
	if t.Len() == 0 {
		return 0
	}
	sampled := 0
	for i := range keySamples {
		n, rank := t.root, int(int64(t.Len())*int64(i)/keySamples)
		for n.inner != nil {
			child := 0
			for ; rank >= n.inner.sizes[child]; child++ {
				rank -= n.inner.sizes[child]
			}
			n = n.inner.children[child]
		}
		sampled += len(n.leaf.entries[rank].key)
	}
	return int64(t.Len()) * int64(indexKeyBytes+sampled/keySamples)
}

// ValueCache returns the memory that the value cache uses, and the number of small values that
// requests have read from Pebble. It is safe for concurrent use.
func (s *State) ValueCache() (usedBytes int64, misses uint64) {
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used, c.misses.Load()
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

// StoredBytes estimates the size of the records in SSTables, as a snapshot stream carries them. It
// is safe for concurrent use.
func (s *State) StoredBytes() (sizeBytes int64, err error) {
	for _, prefix := range []byte{diskQueuePrefix, diskIndexPrefix, longKeyPrefix, recordPrefix} {
		tables, err := tablesOf(s.db, prefix)
		if err != nil {
			return 0, err
		}
		for _, t := range tables {
			sizeBytes += t.keyBytes + t.sizeBytes
		}
	}
	return sizeBytes, nil
}
