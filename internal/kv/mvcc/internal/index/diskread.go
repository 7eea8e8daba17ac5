package index

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// runIterators holds iterators for reuse, because each has a buffer for a page.
var runIterators = sync.Pool{New: func() any { return new(keyrun.Iterator) }}

// finder has an iterator for each run, which stays where its last search ended. The zero value is
// ready for use.
type finder struct {
	runs      []*keyrun.Run
	iterators []keyrun.Iterator
}

// Find returns an entry that has the last change of key at or before a revision, or nil. An
// entry that has to be read from the runs counts as a miss of the cache.
func (d Disk) Find(from pebbledb.Reader, c *Cache, key string, at int64) (*Entry, error) {
	if len(d.Runs) == 0 {
		return nil, nil
	}
	if e := c.stored.get(key, d.Horizon); e != nil && e.Main <= at {
		return e, nil
	}
	f, ok := c.finders.Get().(*finder)
	if !ok {
		f = new(finder)
	}
	defer c.finders.Put(f)
	e, err := f.find(from, d.Runs, key, at)
	if e != nil {
		c.CountMisses(1)
	}
	return e, err
}

// find implements Disk.Find. The runs have consecutive ranges of revisions, so the newest one with
// a change up to the revision has the last such change.
func (f *finder) find(
	from pebbledb.Reader, runs []*keyrun.Run, key string, at int64,
) (*Entry, error) {
	if !slices.Equal(f.runs, runs) { // an old iterator would keep a merged run in memory
		*f = finder{slices.Clone(runs), make([]keyrun.Iterator, len(runs))}
	}
	hash := keyrun.Hash(key)
	for i, r := range slices.Backward(runs) {
		var e *Entry
		it := &f.iterators[i]
		it.Resume(r, from)
		if r.First <= at && it.Find(key, hash) {
			e = storedEntry(it, key, WithValues)
		}
		if e != nil && e.Main > at {
			e = e.withChangeAt(it, at) // nil if an older run has the change
		}
		if err := it.Err(); err != nil {
			return nil, WrapError(err)
		}
		if e != nil {
			return e, nil
		}
	}
	return nil, nil
}

// storedEntry converts the latest change of key in a run. It returns nil after an error.
func storedEntry(it *keyrun.Iterator, key string, values Values) *Entry {
	c := it.Change()
	if c == nil {
		return nil
	}
	e := &Entry{
		Key: key, Main: c.Main, Sub: c.Sub, Create: c.Create, Version: c.Version, sized: sizedOf(c),
	}
	if c.Lease != 0 {
		e.more = &history{lease: c.Lease}
	}
	if c.HasValue && values == WithValues {
		e.value.Store(new(bytes.Clone(c.Value)))
	}
	return e
}

// withChangeAt returns a copy of e with the last change at or before a revision that a run has for
// its key, or nil if there is none or the iterator fails. It advances the iterator, which must be
// at that key.
func (e *Entry) withChangeAt(it *keyrun.Iterator, at int64) *Entry {
	it.SkipTo(e.Key, at)
	if !it.IsAt(e.Key) {
		return nil
	}
	c := it.Change()
	if c == nil {
		return nil
	}
	return e.copyWith([]OlderRevision{{Main: c.Main, Sub: c.Sub, Dead: c.Deleted}})
}

// weightAt returns the number of keys in iv that the changes up to a revision leave. iv must not be
// empty or a single key.
func (d Disk) weightAt(
	ctx context.Context, from pebbledb.Reader, iv Interval, at int64,
) (weight int64, err error) {
	it := runIterators.Get().(*keyrun.Iterator)
	defer runIterators.Put(it)
	for _, r := range d.Runs {
		if r.First > at { // also true of an empty run
			continue
		}
		// The totals of the pages give the weight of all changes in iv with two searches.
		it.Reset(r, from, keyrun.Pages{})
		weight -= it.WeightBefore(iv.Start)
		if iv.Unbounded {
			weight += r.Weight
		} else {
			weight += it.WeightBefore(iv.End)
		}
		if r.Last > at && it.Err() == nil {
			// The later changes are taken out again. Only their pages are read.
			it.Reset(r, from, keyrun.Pages{Since: at + 1, Until: iv.End})
			weight -= weightAfter(ctx, it, iv, at)
		}
		if it.Err() != nil {
			return 0, WrapError(it.Err())
		}
	}
	return weight, context.Cause(ctx)
}

// weightAfter returns the total weight of the changes in iv that follow a revision. It stops
// early if ctx is canceled, so the caller must check ctx and the iterator for errors.
func weightAfter(ctx context.Context, it *keyrun.Iterator, iv Interval, at int64) (weight int64) {
	seen := 0
	for it.Seek(iv.Start, keyrun.Newest); iv.ContainsPosition(it); it.Next() {
		if it.Main() > at {
			weight += it.Weight()
		}
		seen++
		if seen%CancelEvery == 0 && ctx.Err() != nil {
			break
		}
	}
	return weight
}

// eachLeased calls visit for the keys that had a lease at the horizon.
func (d Disk) eachLeased(from pebbledb.Reader, visit func(key string, lease int64)) error {
	var it keyrun.Iterator
	var f finder
	for i, r := range d.Runs {
		it.Reset(r, from, keyrun.Pages{Leased: true})
		for it.Seek("", keyrun.Newest); it.Valid(); it.Next() {
			if !it.HasLease() {
				continue
			}
			key := string(it.Key())
			// A newer run may have deleted the key, or changed its lease.
			newer, err := f.find(from, d.Runs[i+1:], key, keyrun.Newest)
			if err != nil {
				return err
			}
			if newer != nil {
				continue
			}
			if c := it.Change(); c != nil { // nil after an error, which it.Err reports
				visit(key, c.Lease)
			}
		}
		if it.Err() != nil {
			return WrapError(it.Err())
		}
	}
	return nil
}
