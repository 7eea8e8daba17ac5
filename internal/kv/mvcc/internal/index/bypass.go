package index

import (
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

// bypass applies keyrun.Iterator.Bypass to all runs.
func (c *Cursor) bypass(tables *pebbledb.TableList) (release func()) {
	var scanners []*pebbledb.Scanner
	for i := range c.runs {
		scanners = append(scanners, c.runs[i].Bypass(tables))
	}
	return func() {
		for _, s := range scanners {
			s.Close()
		}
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
