package mvcc

import (
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Collector gathers the index data of a database while the caller writes its records, so that Open
// does not have to read them again. Until then, it uses as much memory as a second index. It is not
// safe for concurrent use.
type Collector struct {
	// MaxBytes, if positive, limits the memory for building the index. Beyond it, the records are
	// only counted, and Open reads them again.
	MaxBytes int64

	// records and keyBytes count all records. valueBytes counts the values that list has kept,
	// which only loader.readLayer makes it do.
	records, keyBytes, valueBytes int64
	// list has the data for the index. Add empties it once the Collector has overflowed.
	list index.Part
}

// Add adds a Pebble record. Records must be added in key order. Add rejects an empty key, and
// malformed revisions and summaries. It ignores all other keys.
func (c *Collector) Add(key, value []byte) error {
	switch {
	case len(key) == 0 || key[0] == record.Prefix: // DecodeKey rejects an empty key
		return c.addRevision(key, value)
	case key[0] == record.SummaryPrefix:
		// A summary is only checked, because the records themselves follow.
		return record.EachSummarized(key, value,
			func(Revision, record.Record, []byte) error { return nil })
	}
	return nil
}

func (c *Collector) addRevision(key, value []byte) error {
	rev, err := record.DecodeKey(key)
	if err != nil {
		return err
	}
	r, err := record.Decode(value, rev.Main)
	if err != nil {
		return err
	}
	c.addRecord(rev, r)
	if c.overflowed() {
		c.list = index.Part{}
	}
	return nil
}

func (c *Collector) addRecord(rev Revision, r record.Record) {
	c.records++
	c.keyBytes += int64(len(r.Key))
	c.list.Add(rev, r)
}

// buildBytes estimates the memory for building an index of the records.
func (c *Collector) buildBytes() int64 {
	return c.records*rebuildBytes + c.keyBytes + c.valueBytes
}

// overflowed reports whether Open has to read the database.
func (c *Collector) overflowed() bool {
	exceedsMemory := c.MaxBytes > 0 && c.buildBytes() > c.MaxBytes
	return exceedsMemory || c.records > maxCollectedRecords
}

// parts splits the collected records by revision.
func (c *Collector) parts(minPart int) []index.Part {
	return c.list.Split(partsFor(c.list.Len(), minPart))
}

// Finish returns an error if Open would find that records are missing. The Collector must have seen
// all records of db. If they are too many for it, Finish indexes them on disk, so that Open reads
// only the last ones.
func (c *Collector) Finish(db pebbledb.DB, opts Options) error {
	if !c.overflowed() {
		return c.checkSize(db.Reader)
	}
	if _, err := Open(db, opts); err != nil {
		return err
	}
	return db.Flush()
}

// checkSize compares the collected records with the metadata in db.
func (c *Collector) checkSize(db pebbledb.Reader) error {
	var m record.Meta
	if err := m.Read(db); err != nil {
		return err
	}
	return m.CheckSize(c.list.LogicalBytes(m.Compacted))
}
