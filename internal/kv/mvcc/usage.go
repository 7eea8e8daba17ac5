package mvcc

import "github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"

// IndexBytes estimates the memory of the key index, including the retained older revisions. It is
// safe for concurrent use and does not wait for a Writer.
func (s *State) IndexBytes() int64 {
	sizeBytes := s.layerBytes.Load()
	for _, r := range *s.runs.Load() {
		sizeBytes += r.MemoryBytes()
	}
	return sizeBytes
}

// ValueCache returns the memory that the value cache uses, and the number of blocks that
// requests have read from Pebble. It is safe for concurrent use.
func (s *State) ValueCache() (usedBytes int64, misses uint64) { return s.view.Cache.Usage() }

// ResizeValueCache sets the size of the value cache, and evicts values that no longer fit. It is
// safe for concurrent use.
func (s *State) ResizeValueCache(sizeBytes int64) { s.view.Cache.Resize(sizeBytes) }

// StoredBytes estimates the size of the records in SSTables, as a snapshot stream carries them. It
// is safe for concurrent use.
func (s *State) StoredBytes() (sizeBytes int64, err error) {
	tables, err := record.Tables(s.db, 0)
	if err != nil {
		return 0, err
	}
	for _, t := range tables {
		sizeBytes += t.PebbleKeyBytes + t.ValueBytes
	}
	return sizeBytes, nil
}
