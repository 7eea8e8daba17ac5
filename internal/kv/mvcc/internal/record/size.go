package record

import "fmt"

// The logical size is stored with every write, and also follows from the records. Comparing the two
// detects what no checksum can: a record, a block or a whole table that is missing, or a deleted
// key that has come back.

// ErrLostRecords is wrapped by the error for records that do not add up. It wraps ErrMalformed.
var ErrLostRecords = fmt.Errorf("%w: records are lost", ErrMalformed)

// CheckSize returns ErrLostRecords unless the readable revisions have the stored logical size.
func (m Meta) CheckSize(foundBytes int64) error {
	if foundBytes == m.Bytes {
		return nil
	}
	return fmt.Errorf("%w: the revisions up to %d should have %d bytes, but have %d",
		ErrLostRecords, m.Revision, m.Bytes, foundBytes)
}

// SizeCounter adds up the logical size of records, without building an index.
type SizeCounter struct {
	// SizeBytes is the logical size of the readable revisions among those added so far.
	SizeBytes int64
	compacted int64
	// lastBytes has the size of each key's last put at or before the compaction revision.
	lastBytes map[string]int64
}

// NewSizeCounter returns a SizeCounter for a database with the given compaction revision.
func NewSizeCounter(compacted int64) *SizeCounter {
	return &SizeCounter{compacted: compacted, lastBytes: make(map[string]int64)}
}

// Add counts a change of key, whose logical size is given. Changes must be added in revision order.
func (c *SizeCounter) Add(key string, main, sizeBytes int64, tombstone bool) {
	c.SizeBytes += sizeBytes
	if main > c.compacted {
		return
	}
	// The change is at or before the compaction revision, so the put before it has been dropped.
	c.SizeBytes -= c.lastBytes[key]
	delete(c.lastBytes, key)
	switch {
	case !tombstone:
		c.lastBytes[key] = sizeBytes
	case main < c.compacted: // a tombstone at exactly the compaction revision is kept
		c.SizeBytes -= sizeBytes
	}
}
