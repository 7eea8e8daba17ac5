package index

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Cursor iterates in key order over the existing and the deleted keys of all layers and runs. Its
// entries have their latest revision, and the one that Entry.At needs for the cursor's revision.
type Cursor struct {
	// Entry is the entry at the position, or nil at the end.
	Entry *Entry
	// At is the revision that the cursor reads.
	At int64
	// ExistenceOnly, if set, makes the entries sufficient only for Entry.ExistedAt. That saves a
	// search of the disk index for most keys.
	ExistenceOnly bool
	// values selects whether the entries from the runs include their small values.
	values Values

	view *View
	// trees and runs are ordered newest first.
	trees    []treePosition
	treesBuf [4]treePosition // backs trees: two layers with two trees each
	runs     []keyrun.Iterator
	scanners []*pebbledb.Scanner // see bypass
	// hiding holds the trees of deleted keys that are not iterated, but still hide lower layers.
	hiding []*tree
	err    error // the first error of Count or Get; the iterators of the runs keep their own
}

// treePosition is an iterator with the tree in which it seeks.
type treePosition struct {
	tree *tree
	iterator
}

// Keys selects the keys of a Cursor.
type Keys uint8

const (
	// ExistingKeys is at least the keys that existed at the cursor's revision.
	ExistingKeys Keys = iota
	// AllKeys adds every deleted key that the index still lists.
	AllKeys
)

// Cursor returns a cursor for a revision, without a position. The view must not change while the
// cursor is used.
func (v *View) Cursor(at int64, keys Keys) *Cursor {
	c := &Cursor{view: v, At: at, runs: make([]keyrun.Iterator, len(v.Disk.Runs))}
	for _, l := range v.layers() {
		c.addTree(l.live)
		if keys == AllKeys || at < v.Meta.Revision {
			c.addTree(l.dead) // a key that is deleted now may have existed at an older revision
		} else if v.IsLayered() && l.dead.Len() > 0 {
			c.hiding = append(c.hiding, l.dead)
		}
	}
	newest := len(v.Disk.Runs) - 1
	for i := range c.runs {
		c.runs[i].Reset(v.Disk.Runs[newest-i], v.From, keyrun.Pages{})
	}
	if len(c.runs) > 0 {
		// Each search of a run reads a page, which a larger block cache could hold.
		v.Cache.CountMisses(len(c.runs))
	}
	return c
}

// DeletedCursor returns a cursor for at least the keys whose last change is a delete after the
// compaction revision. It omits the oldest runs, so it is valid only for Ascend.
func (v *View) DeletedCursor() *Cursor {
	// A run can hide only the changes of older runs, so those before the first such delete have no
	// effect on the result.
	recent := *v
	for len(recent.Disk.Runs) > 0 && !recent.Disk.Runs[0].MayDeleteAfter(v.Meta.Compacted) {
		recent.Disk.Runs = recent.Disk.Runs[1:]
	}
	if len(recent.Disk.Runs) == 0 && v.Frozen == nil {
		c := &Cursor{view: v, At: v.Meta.Revision}
		c.addTree(v.Active.dead)
		return c
	}
	// A newer layer may have created a key again, which only its existing keys show.
	return recent.Cursor(v.Meta.Revision, AllKeys)
}

// Count returns the number of keys in iv that existed at the cursor's revision.
func (c *Cursor) Count(iv Interval) int64 {
	count, err := c.view.CountAt(context.Background(), iv, c.At)
	c.err = cmp.Or(c.err, err)
	return count
}

// addTree appends a tree that is no newer than those before it.
func (c *Cursor) addTree(t *tree) {
	c.trees = c.treesBuf[:len(c.trees)+1]
	c.trees[len(c.trees)-1].tree = t
}

// Failure returns an error if any call has failed. The results of the calls are valid only if it
// returns nil.
func (c *Cursor) Failure() error {
	err := c.err
	for i := range c.runs {
		err = cmp.Or(err, WrapError(c.runs[i].Err()))
	}
	return err
}

// Seek moves to the first entry whose key is greater than or equal to key.
func (c *Cursor) Seek(key string) {
	c.seekTrees(key)
	c.seekRuns(key)
	c.load()
}

func (c *Cursor) seekTrees(key string) {
	for i := range c.trees {
		c.trees[i].seek(c.trees[i].tree, key)
	}
}

func (c *Cursor) seekRuns(key string) {
	for i := range c.runs {
		c.runs[i].Seek(key, keyrun.Newest)
	}
}

// Next moves to the next key. The cursor must be at an entry.
func (c *Cursor) Next() {
	key := c.Entry.Key
	c.advanceTrees(key)
	for i := range c.runs {
		c.runs[i].SkipTo(key, 0) // passes all changes of the key
	}
	c.load()
}

// advanceTrees moves the trees that are at key to their next entry.
func (c *Cursor) advanceTrees(key string) {
	for i := range c.trees {
		if e := c.trees[i].entry(); e != nil && e.Key == key {
			c.trees[i].next()
		}
	}
}

// load sets c.Entry from the positions of the trees and runs.
func (c *Cursor) load() {
	c.Entry = c.front()
	if c.Entry == nil {
		return
	}
	for _, dead := range c.hiding {
		// A tombstone in the frozen layer does not hide a put in the active one.
		if e := dead.get(c.Entry.Key); e != nil && c.Entry.Revision().Less(e.Revision()) {
			c.Entry = e
		}
	}
	if !c.suffices(c.Entry) {
		c.Entry = c.complete(c.Entry)
	}
}

// front returns the latest change of the lowest key at any of the positions, or nil.
func (c *Cursor) front() *Entry {
	e, run := c.lowest()
	if run != nil {
		return storedEntry(run, string(run.Key()), c.values)
	}
	return e
}

// lowest is like front, but returns the iterator instead if the change is in a run. The parts are
// ordered newest first, so the first one that has the key wins.
func (c *Cursor) lowest() (first *Entry, run *keyrun.Iterator) {
	for i := range c.trees {
		e := c.trees[i].entry()
		if e != nil && (first == nil || e.Key < first.Key) {
			first = e
		}
	}
	for i := range c.runs {
		it := &c.runs[i]
		if it.Valid() && (run == nil || bytes.Compare(it.Key(), run.Key()) < 0) {
			run = it
		}
	}
	if run != nil && (first == nil || string(run.Key()) < first.Key) {
		return nil, run
	}
	return first, nil
}

// suffices reports whether e describes its key at the cursor's revision without lower layers.
func (c *Cursor) suffices(e *Entry) bool {
	return e.reaches(c.At) || (c.ExistenceOnly && e.ExistedAt(c.At))
}

// complete returns a copy of e with the change that it lacks, or e if no position has that. It
// may advance the runs within the changes of that key.
func (c *Cursor) complete(e *Entry) *Entry {
	for i := range c.trees {
		lower := c.trees[i].entry()
		if lower != nil && lower.Key == e.Key && lower.reaches(c.At) {
			return e.withChangeOf(lower, c.At)
		}
	}
	for i := range c.runs {
		completed := e.withChangeAt(&c.runs[i], c.At)
		if completed != nil {
			return completed
		}
	}
	return e
}

// withChangeOf returns a copy of e with the change that lower has for a revision.
func (e *Entry) withChangeOf(lower *Entry, at int64) *Entry {
	rev, exists := lower.At(at)
	return e.copyWith([]OlderRevision{{Main: rev.Main, Sub: rev.Sub, Dead: !exists}})
}

// Get returns the entry for key, or nil. It does not move the cursor.
func (c *Cursor) Get(key string) *Entry {
	e, err := c.view.FindAt(key, keyrun.Newest)
	if e != nil && !c.suffices(e) {
		var lower *Entry
		lower, err = c.view.FindAt(key, c.At)
		if lower != nil {
			e = e.withChangeOf(lower, c.At)
		}
	}
	c.err = cmp.Or(c.err, err)
	return e
}

// Before returns the last entry before key, or nil. The position is undefined afterward.
func (c *Cursor) Before(key string) *Entry {
	last := "" // no key is empty
	for i := range c.trees {
		if e := c.trees[i].tree.before(key); e != nil {
			last = max(last, e.Key)
		}
	}
	for i := range c.runs {
		last = max(last, c.runs[i].KeyBefore(key))
	}
	if last == "" {
		return nil
	}
	return c.Get(last)
}

// Ascend calls visit for the entries in iv, in order, until it returns false.
func (c *Cursor) Ascend(iv Interval, visit func(*Entry) bool) {
	c.Seek(iv.Start)
	for c.isIn(iv) && visit(c.Entry) {
		c.Next()
	}
}

// isIn reports whether the cursor is at a key in iv.
func (c *Cursor) isIn(iv Interval) bool { return c.Entry != nil && iv.Contains(c.Entry.Key) }

// Changes returns the last change of a key in each transaction, from the cursor's revision
// backward. It moves the cursor's revision.
func (c *Cursor) Changes(key string) iter.Seq[OlderRevision] {
	return func(yield func(OlderRevision) bool) {
		for e := c.Get(key); e != nil; e = c.Get(key) {
			rev, exists := e.At(c.At)
			if rev.Main == 0 {
				return // the key has no change that old
			}
			if !yield(OlderRevision{Main: rev.Main, Sub: rev.Sub, Dead: !exists}) {
				return
			}
			c.At = rev.Main - 1
		}
	}
}
