package index

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The scans in this file pass over millions of revisions, and allocate nothing for each. The
// garbage collections that they would otherwise cause delay every request.

// Scanned is a revision of a key. It is valid only during its visit.
type Scanned struct {
	Key  []byte
	Main int64
	// DroppedAt is as for a GarbageItem. It is 0 for the latest revision of a key.
	DroppedAt int64
	// Dead is set for a tombstone.
	Dead       bool
	valueBytes uint32
}

// SizeBytes returns the logical size of the revision.
func (r *Scanned) SizeBytes() int64 {
	return int64(len(r.Key)) + int64(r.valueBytes) + record.OverheadBytes
}

// set overwrites r in its own memory. sized is as in Entry.
func set[Key string | []byte](r *Scanned, key Key, main, droppedAt int64, sized uint32) {
	*r = Scanned{
		Key: append(r.Key[:0], key...), Main: main, DroppedAt: droppedAt,
		Dead: sized&deadBit != 0, valueBytes: sized & valueBits,
	}
}

// ScanLatest calls visit for the latest revision of the selected keys in iv, in order, until it
// fails. iv must not be a single key.
func (v *View) ScanLatest(iv Interval, keys Keys, visit func(*Scanned) error) error {
	c := v.Cursor(v.Meta.Revision, AllKeys)
	defer c.release()
	c.bypass(v.Disk.listTables(v.From, v.Disk.sizeBytes()))
	c.seekTrees(iv.Start)
	c.seekRuns(iv.Start)
	var latest Scanned
	missing := 0
	for c.pop(&latest) && (iv.Unbounded || string(latest.Key) < iv.End) {
		if latest.Dead && keys == ExistingKeys {
			missing++
			if missing%maxMissingKeys == 0 && len(c.runs) > 0 { // see gap.go
				end := c.skipEmptyPages(string(latest.Key)+"\x00", iv)
				c.seekTrees(end)
				c.seekRuns(end)
			}
			continue
		}
		missing = 0
		if err := visit(&latest); err != nil {
			return err
		}
	}
	return c.Failure()
}

// pop stores the latest revision of the lowest key in r, and moves past that key. It returns false
// at the end, or after an error. It does not set c.Entry.
func (c *Cursor) pop(r *Scanned) bool {
	switch e, run := c.lowest(); {
	case e != nil:
		set(r, e.Key, e.Main, 0, e.sized)
		c.advanceTrees(e.Key)
	case run != nil:
		change := run.Change()
		if change == nil {
			return false
		}
		set(r, change.Key, change.Main, 0, sizedOf(change))
	default:
		return false
	}
	for i := range c.runs {
		c.runs[i].SkipKey(r.Key)
	}
	return true
}

// ScanAfter is like EachAfter, but visits a Scanned.
func (g *Garbage) ScanAfter(at int64, visit func(*Scanned) error) error {
	var r Scanned
	return g.EachAfter(at, func(item GarbageItem) error {
		set(&r, item.Key, item.Main, item.at, item.sized)
		return visit(&r)
	})
}

// ScanQueue calls visit for the items from an offset onward, in order, until it fails.
func (d Disk) ScanQueue(from pebbledb.Reader, offset int64, visit func(*Scanned) error) error {
	if offset >= d.Total {
		return nil
	}
	scan := queueScan{offset: offset, visit: visit}
	tables := d.listTables(from, d.sizeBytes()).Scan(queueBounds())
	defer tables.Close()
	var target []byte
	for scan.offset < d.Total {
		target = AppendQueueKey(target[:0], scan.offset+1)
		if !scan.decode(tables.SeekGE(target)) {
			break // the rest may not be flushed yet
		}
		if err := scan.accept(); err != nil {
			return err
		}
	}
	return scan.finish(from, d.Total)
}

// VerifyQueue reads every item, and checks that none is missing.
func (d Disk) VerifyQueue(from pebbledb.Reader) error {
	scan := queueScan{offset: d.Dequeued, visit: func(*Scanned) error { return nil }}
	return scan.finish(from, d.Total)
}

// queueScan is a position in the disk queue.
type queueScan struct {
	offset int64 // the end of the items that were visited
	visit  func(*Scanned) error
	// next is the last item that was decoded, and nextEnd its end.
	next    Scanned
	nextEnd int64
}

// decode sets s.next, and reports whether the record is the item at the offset.
func (s *queueScan) decode(key, value []byte) bool {
	item, itemKey, err := decodeQueueFields(key, value)
	if err != nil {
		return false
	}
	set(&s.next, itemKey, item.Main, item.at, item.sized)
	s.nextEnd = item.Total
	return item.Total-s.next.SizeBytes() <= s.offset && s.offset < item.Total
}

func (s *queueScan) accept() error {
	s.offset = s.nextEnd
	return s.visit(&s.next)
}

// finish reads the items up to an offset from the database.
func (s *queueScan) finish(from pebbledb.Reader, end int64) (err error) {
	if s.offset >= end {
		return nil
	}
	q, err := NewQueueReader(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.Close()) }()
	for found := q.SeekGE(AppendQueueKey(nil, s.offset+1)); s.offset < end; found = q.Next() {
		if !found || !s.decode(q.Key(), q.Value()) {
			return cmp.Or(q.Error(), fmt.Errorf("%w: the queue lacks a valid item at offset %d",
				ErrCorruptIndex, s.offset))
		}
		if err := s.accept(); err != nil {
			return err
		}
	}
	return nil
}

// sizedOf returns Entry.sized for the latest change of a key in a run.
func sizedOf(c *keyrun.Change) uint32 {
	sized := c.ValueBytes & valueBits
	if c.Deleted {
		sized |= deadBit
	}
	if c.Followed {
		sized |= followedBit
	}
	return sized
}
