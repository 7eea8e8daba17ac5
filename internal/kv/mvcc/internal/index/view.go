package index

import (
	"context"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// View is the whole index at one moment. It is not safe for concurrent use, except that any number
// of goroutines may read it while none changes it.
type View struct {
	// Active is the active layer, which receives the writes.
	Active Layer
	// Frozen is the previous active layer while it is written to disk, or nil.
	Frozen *FrozenLayer
	// Disk has the changes that are in neither layer.
	Disk Disk
	// Meta includes the uncommitted changes of a writer.
	Meta record.Meta
	// From has every committed record and every run that the view lists.
	From pebbledb.Reader
	// Cache is shared by all copies of the view.
	Cache *Cache

	// tables, if set, has the pages that AscendAt reads; see ForPass.
	tables *pebbledb.TableList
}

// NewView returns an empty index of a database, with a value cache of the given size.
func NewView(from pebbledb.Reader, cacheBytes int64) View {
	return View{Active: NewLayer(), From: from, Cache: &Cache{budget: cacheBytes}}
}

// CopyFor returns a copy that later changes do not affect, and that reads from a snapshot. It
// counts as a change of the original.
func (v *View) CopyFor(snapshot pebbledb.Reader) *View {
	copied := *v
	copied.Active = v.Active.Copy()
	copied.From = snapshot
	return &copied
}

// AscendChanges calls visit for at least the entries in iv that have changed from a revision
// onward, in the layers but not in the runs. It visits one tree after the other, each in key order
// and until visit returns false.
func (v *View) AscendChanges(iv Interval, from int64, visit func(*Entry) bool) {
	for _, l := range v.layers() {
		l.live.ascendChanged(iv, from, visit)
		l.dead.ascendChanged(iv, from, visit)
	}
}

// IsLayered reports whether any part of the index is outside the active layer.
func (v *View) IsLayered() bool { return v.Frozen != nil || v.Disk.Horizon > 0 }

// layers returns the layers in memory, newest first.
func (v *View) layers() []*Layer {
	if v.Frozen == nil {
		return []*Layer{&v.Active}
	}
	return []*Layer{&v.Active, &v.Frozen.Layer}
}

// FindInMemory returns the entry that has the last change of key at or before a revision, or nil if
// that change is not in memory.
func (v *View) FindInMemory(key string, at int64) *Entry {
	if e := v.Active.Find(key); e != nil && e.reaches(at) {
		return e
	}
	if v.Frozen != nil {
		if e := v.Frozen.Find(key); e != nil && e.reaches(at) {
			return e
		}
	}
	return nil
}

// FindAt is like FindInMemory, but also searches the disk index.
func (v *View) FindAt(key string, at int64) (*Entry, error) {
	if e := v.FindInMemory(key, at); e != nil {
		return e, nil
	}
	return v.Disk.Find(v.From, v.Cache, key, at)
}

// KeyCount returns the number of existing keys.
func (v *View) KeyCount() int64 {
	keys := v.Disk.weight() + v.Active.Weight()
	if v.Frozen != nil {
		keys += v.Frozen.Weight()
	}
	return keys
}

// ExistingInMemory returns the entry of an existing key, or nil. known is false if only the disk
// index can tell.
func (v *View) ExistingInMemory(key string) (e *Entry, known bool) {
	e = v.FindInMemory(key, v.Meta.Revision)
	if e == nil && len(v.Disk.Runs) > 0 {
		// The cache has only existing keys, so it cannot show that one is absent.
		e = v.Cache.stored.get(key, v.Disk.Horizon)
		return e, e != nil
	}
	if e != nil && e.Dead() {
		return nil, true
	}
	return e, true
}

// Values selects whether entries from the disk index bring the small values that it repeats.
type Values bool

// WithValues costs an allocation for each such entry, and saves a read of its record.
// WithoutValues is for callers that need only the metadata.
const (
	WithValues    Values = true
	WithoutValues Values = false
)

// AscendAt calls visit, in order, for at least the keys in iv that existed at a revision, until it
// returns false. The entries are sufficient for Entry.At.
func (v *View) AscendAt(iv Interval, at int64, values Values, visit func(*Entry) bool) error {
	if iv.Single {
		e, err := v.FindAt(iv.Start, at)
		if e != nil && err == nil {
			visit(e)
		}
		return err
	}
	needsDeletedKeys := at != v.Meta.Revision && v.Active.dead.Len() > 0
	if !v.IsLayered() && !needsDeletedKeys {
		// One tree has every key that existed, so there is nothing to merge.
		v.Active.live.ascend(iv, visit)
		return nil
	}
	c := v.Cursor(at, ExistingKeys)
	c.values = values
	defer c.release()
	c.bypass(v.tables)
	c.ascendOverGaps(iv, c.bypassingOnceLong(iv, visit))
	return c.Failure()
}

// AscendExisting is like AscendAt at the latest revision, but visits only existing keys.
func (v *View) AscendExisting(iv Interval, values Values, visit func(*Entry) bool) error {
	return v.AscendAt(iv, v.Meta.Revision, values, func(e *Entry) bool {
		return e.Dead() || visit(e)
	})
}

// CountAt returns the number of keys in iv that existed at a revision.
func (v *View) CountAt(ctx context.Context, iv Interval, at int64) (count int64, err error) {
	switch {
	case iv.Single:
		e, err := v.FindAt(iv.Start, at)
		if e != nil && e.ExistedAt(at) {
			count = 1
		}
		return count, err
	case !iv.Unbounded && iv.End <= iv.Start:
		return 0, nil
	}
	for _, l := range v.layers() {
		count += l.weightAt(iv, at)
	}
	stored, err := v.Disk.weightAt(ctx, v.From, iv, at)
	return count + stored, err
}

// EachLeased calls visit for the keys that are attached to a lease. No layer may be frozen.
func (v *View) EachLeased(visit func(key string, lease int64)) error {
	v.Active.live.ascend(Interval{Unbounded: true}, func(e *Entry) bool {
		if e.Lease() != 0 {
			visit(e.Key, e.Lease())
		}
		return true
	})
	return v.Disk.eachLeased(v.From, func(key string, lease int64) {
		if v.Active.replaced.get(key) == nil { // otherwise the layer has its current lease
			visit(key, lease)
		}
	})
}

// CompactKey removes from the index all revisions of a key that a compaction at the given revision
// drops. Further calls for the same key do nothing.
func (v *View) CompactKey(key string, at int64) {
	if assert.Enabled() {
		// Removing a tombstone would uncover the key's put in a lower layer.
		assert.That(!v.IsLayered(), "key %q is compacted only while the index is in memory", key)
	}
	e := v.Active.Find(key)
	if e == nil {
		return
	}
	if e.Dead() && e.Main < at { // a tombstone at exactly the compaction revision is kept
		v.Active.dead.remove(key)
		v.Active.KeyBytes -= int64(len(key))
		return
	}
	rest := e.olderFrom(at)
	if len(rest) == len(e.Older()) {
		return
	}
	// Pinned views may still use e, so it is replaced. A new array lets the old one be freed.
	compacted := e.copyWith(append([]OlderRevision(nil), rest...))
	if e.Dead() {
		v.Active.dead.set(compacted)
	} else {
		v.Active.live.set(compacted)
	}
	v.Cache.move(e, compacted)
}
