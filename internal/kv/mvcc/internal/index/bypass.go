package index

import (
	"cmp"
	"context"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// This file decides which reads of the disk index bypass the block cache; see pebbledb.Scanner.

// ForPass returns a view for a pass over many keys, which can take several calls of AscendAt. If
// their pages exceed the block cache, it reads them without the cache: the pass would evict each
// page before the next one could use it. The result is valid until v changes.
func (v *View) ForPass(keys int64) *View {
	if len(v.Disk.Runs) == 0 {
		return v
	}
	share := min(float64(keys)/float64(max(v.KeyCount(), 1)), 1)
	var pageBytes int64
	for _, r := range v.Disk.Runs {
		pageBytes += r.SizeBytes
	}
	// ListTables compares with half of the cache.
	tables := v.Disk.listTables(v.From, int64(share*float64(pageBytes))/2)
	if tables == nil {
		return v
	}
	pass := *v
	pass.tables = tables
	return &pass
}

// longVisitKeys is the number of keys after which a visit may be a pass. It takes so long that the
// count of the whole range costs little more.
const longVisitKeys = 1 << 14

// bypassingOnceLong wraps visit, and applies ForPass for the callers that do not know their size.
func (c *Cursor) bypassingOnceLong(iv Interval, visit func(*Entry) bool) func(*Entry) bool {
	if len(c.runs) == 0 || c.view.tables != nil {
		return visit
	}
	visited := 0
	return func(e *Entry) bool {
		visited++
		if visited == longVisitKeys {
			// At the latest revision, a count needs only two searches of each run.
			keys, err := c.view.CountAt(context.Background(), iv, c.view.Meta.Revision)
			c.err = cmp.Or(c.err, err)
			c.bypass(c.view.ForPass(keys).tables)
		}
		return visit(e)
	}
}

// bypass applies keyrun.Iterator.Bypass to all runs, unless tables is nil. release must follow.
func (c *Cursor) bypass(tables *pebbledb.TableList) {
	if tables == nil {
		return
	}
	for i := range c.runs {
		c.scanners = append(c.scanners, c.runs[i].Bypass(tables))
	}
}

func (c *Cursor) release() {
	for _, s := range c.scanners {
		s.Close()
	}
}

// sizeBytes estimates the size of the runs and the queue before compression.
func (d Disk) sizeBytes() (sizeBytes int64) {
	for _, r := range d.Runs {
		// An obsolete revision is both in a run and in the queue.
		sizeBytes += r.SizeBytes + (r.Changes-max(r.Weight, 0))*DiskItemBytes
	}
	return sizeBytes
}

// listTables returns the tables of the disk index, or nil if the block cache easily holds a read.
func (d Disk) listTables(from pebbledb.Reader, readBytes int64) *pebbledb.TableList {
	lower, upper := record.DiskIndexRecords()
	return from.ListTables(pebbledb.Bounds{Lower: lower, Upper: upper}, readBytes)
}
