package mvcc

import (
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// Usage is a number of existing keys, and the total length of those keys and their current values.
// As a difference, both numbers may be negative.
type Usage struct{ Keys, Bytes int64 }

// Add returns u + o.
func (u Usage) Add(o Usage) Usage { return Usage{u.Keys + o.Keys, u.Bytes + o.Bytes} }

// Sub returns u - o.
func (u Usage) Sub(o Usage) Usage { return Usage{u.Keys - o.Keys, u.Bytes - o.Bytes} }

// usageOf returns the usage of an existing key, or zero if e is nil.
func usageOf(e *index.Entry) Usage {
	if e == nil {
		return Usage{}
	}
	return Usage{Keys: 1, Bytes: e.SizeBytes() - record.OverheadBytes}
}

// Usage returns the usage of the keys in a range given in etcd's notation. It visits every key in
// the range, but reads no records. If the disk index cannot be read, the sum is too low, and
// Commit fails.
func (w *Writer) Usage(key, end []byte) (sum Usage) {
	w.ascend(key, end, index.WithoutValues, func(e *index.Entry) bool {
		sum = sum.Add(usageOf(e))
		return true
	})
	return sum
}

// PrefixUsage is like Usage. It is faster for many keys, and slower for a few on disk.
func (w *Writer) PrefixUsage(prefix string) (sum Usage) {
	iv := index.IntervalOf(keyspace.PrefixRange(prefix))
	w.fail(w.s.view.ScanLatest(iv, index.ExistingKeys, func(r *index.Scanned) error {
		sum = sum.Add(Usage{Keys: 1, Bytes: r.SizeBytes() - record.OverheadBytes})
		return nil
	}))
	return sum
}

// Footprint describes the current revision of a key. It is zero if the key does not exist.
type Footprint struct {
	// Bytes is the logical size of the revision.
	Bytes  int64
	Leased bool
}

// FootprintOf returns the footprint of a key whose value has valueBytes.
func FootprintOf(key string, valueBytes int64, leased bool) Footprint {
	return Footprint{Bytes: int64(len(key)) + valueBytes + record.OverheadBytes, Leased: leased}
}

// Resize describes a put or a delete.
type Resize struct {
	Key      string
	Revision int64
	Old, New Footprint
	// Value is the value of a put. It must not be retained.
	Value []byte
}

// reportResize reports to UsageChanged and Resized that the entry of a key was replaced. nil stands
// for a key that does not exist.
func (w *Writer) reportResize(key string, before, after *index.Entry) {
	if w.UsageChanged != nil {
		w.UsageChanged(key, usageOf(after).Sub(usageOf(before)))
	}
	if w.Resized == nil {
		return
	}
	r := Resize{Key: key, Revision: w.s.view.Meta.Revision}
	if before != nil {
		r.Old = Footprint{Bytes: before.SizeBytes(), Leased: before.Lease() != 0}
	}
	if after != nil {
		r.New = Footprint{Bytes: after.SizeBytes(), Leased: after.Lease() != 0}
		r.Value = *after.CachedValue() // an uncommitted value is always in memory
	}
	w.Resized(r)
}
