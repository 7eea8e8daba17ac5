package mvcc

import "github.com/kvorum/kvorum/internal/util/pebbledb"

// indexedBytes returns the logical size of the readable revisions according to the index. It must
// equal the stored one; see record.ErrLostRecords.
func (s *State) indexedBytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.indexedBytesLocked()
}

func (s *State) indexedBytesLocked() int64 {
	currentBytes := s.view.Disk.CurrentBytes + s.view.Active.CurrentBytes
	if s.view.Frozen != nil {
		currentBytes += s.view.Frozen.CurrentBytes
	}
	return currentBytes + s.historyBytesLocked()
}

// Recount sets the stored logical size to that of the records. It is only for a database that a
// Loader has just written, whose source may have been wrong about being pruned.
func Recount(db pebbledb.DB, opts Options) error {
	opts.SkipSizeCheck = true
	s, err := Open(db, opts)
	if err != nil {
		return err
	}
	s.view.Meta.Bytes = s.indexedBytes()
	b := db.NewBatch()
	defer b.Close()
	if err := s.view.Meta.Write(b); err != nil {
		return err
	}
	return b.Commit()
}
