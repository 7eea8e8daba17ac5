package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// maxMissingKeys is the number of consecutive deleted keys after which ascendAt tries to jump.
const maxMissingKeys = 256

// cursor iterates in key order over the existing and the deleted keys of all layers and runs. Its
// entries have their latest revision, and the one that entry.at needs for the cursor's revision.
type cursor struct {
	// entry is the entry at the position, or nil at the end.
	entry *entry
	// existenceOnly, if set, makes the entries sufficient only for entry.existedAt. That saves a
	// search of the disk index for most keys.
	existenceOnly bool
	// withValues, if set, gives the entries the values that the disk index has.
	withValues bool

	s  *State
	at int64
	// trees and runs are ordered newest first.
	trees    []treePosition
	treesBuf [4]treePosition
	runs     []keyrun.Iterator
	// hiding holds the trees of deleted keys that are not iterated, but still hide lower layers.
	hiding []*tree
	err    error
}

type treePosition struct {
	tree *tree
	iterator
}

// source returns the view of the database that matches the index.
func (s *State) source() pebbledb.Reader {
	if !s.snapshot.IsZero() {
		return s.snapshot.Reader
	}
	return s.db.Reader
}

// cursor returns a cursor for a revision. s must be pinned or locked while the cursor is used.
// Unless withDeleted is set, it may omit keys that did not exist at that revision.
func (s *State) cursor(at int64, withDeleted bool) *cursor {
	c := &cursor{s: s, at: at, runs: make([]keyrun.Iterator, len(s.disk.runs))}
	for _, l := range s.layers() {
		c.addTree(l.live)
		if withDeleted || at < s.meta.revision {
			c.addTree(l.dead)
		} else if s.isLayered() && l.dead.Len() > 0 {
			c.hiding = append(c.hiding, l.dead)
		}
	}
	for i, r := range slices.Backward(s.disk.runs) {
		c.runs[len(c.runs)-1-i].Reset(r, s.source(), keyrun.Pages{})
	}
	if len(c.runs) > 0 {
		s.cache.misses.Add(uint64(len(c.runs)))
	}
	return c
}

func (c *cursor) addTree(t *tree) {
	c.trees = c.treesBuf[:len(c.trees)+1]
	c.trees[len(c.trees)-1].tree = t
}

// failure returns the first error of any call. The results of the calls are valid only if it is
// nil.
func (c *cursor) failure() error {
	for i := range c.runs {
		c.err = cmp.Or(c.err, indexError(c.runs[i].Err()))
	}
	return c.err
}

// seek moves to the first entry whose key is greater than or equal to key.
func (c *cursor) seek(key string) {
	for i := range c.trees {
		c.trees[i].seek(c.trees[i].tree, key)
	}
	for i := range c.runs {
		c.runs[i].Seek(key, keyrun.Newest)
	}
	c.load()
}

func (c *cursor) next() {
	key := c.entry.key
	for i := range c.trees {
		if e := c.trees[i].entry(); e != nil && e.key == key {
			c.trees[i].next()
		}
	}
	for i := range c.runs {
		c.runs[i].SkipTo(key, 0)
	}
	c.load()
}

func (c *cursor) load() {
	c.entry = c.front()
	if c.entry == nil {
		return
	}
	for _, dead := range c.hiding {
		if e := dead.get(c.entry.key); e != nil && c.entry.revision().less(e.revision()) {
			c.entry = e
		}
	}
	if !c.suffices(c.entry) {
		c.entry = c.complete(c.entry)
	}
}

// front returns the latest change of the lowest key at any of the positions, or nil.
func (c *cursor) front() (first *entry) {
	for i := range c.trees {
		if e := c.trees[i].entry(); e != nil && (first == nil || e.key < first.key) {
			first = e
		}
	}
	var run *keyrun.Iterator
	for i := range c.runs {
		if it := &c.runs[i]; it.Valid() && (run == nil || bytes.Compare(it.Key(), run.Key()) < 0) {
			run = it
		}
	}
	if run != nil && (first == nil || string(run.Key()) < first.key) {
		return storedEntry(run, string(run.Key()), c.withValues)
	}
	return first
}

// suffices reports whether e describes its key at the cursor's revision without lower layers.
func (c *cursor) suffices(e *entry) bool {
	return e.reaches(c.at) || c.existenceOnly && e.existedAt(c.at)
}

// complete returns a copy of e with the change that it lacks, or e if no position has that.
func (c *cursor) complete(e *entry) *entry {
	for i := range c.trees {
		if lower := c.trees[i].entry(); lower != nil && lower.key == e.key && lower.reaches(c.at) {
			return e.withChangeOf(lower, c.at)
		}
	}
	for i := range c.runs {
		if completed := e.withChangeAt(&c.runs[i], c.at); completed != nil {
			return completed
		}
	}
	return e
}

// withChangeOf returns a copy of e with the change that lower has for a revision.
func (e *entry) withChangeOf(lower *entry, at int64) *entry {
	rev, exists := lower.at(at)
	return e.copyWith([]olderRevision{{rev.Main, rev.Sub, !exists}})
}

// get returns the entry for key, or nil. It does not move the cursor.
func (c *cursor) get(key string) *entry {
	e, err := c.s.findAt(key, keyrun.Newest)
	if e != nil && !c.suffices(e) {
		var lower *entry
		lower, err = c.s.findAt(key, c.at)
		if lower != nil {
			e = e.withChangeOf(lower, c.at)
		}
	}
	c.err = cmp.Or(c.err, err)
	return e
}

// before returns the last entry before key, or nil. The position is undefined afterward.
func (c *cursor) before(key string) *entry {
	last := "" // no key is empty
	for i := range c.trees {
		if e := c.trees[i].tree.before(key); e != nil {
			last = max(last, e.key)
		}
	}
	for i := range c.runs {
		last = max(last, c.runs[i].KeyBefore(key))
	}
	if last == "" {
		return nil
	}
	return c.get(last)
}

// ascend calls visit for the entries in iv, in order, until it returns false.
func (c *cursor) ascend(iv interval, visit func(*entry) bool) {
	for c.seek(iv.start); c.entry != nil && iv.contains(c.entry.key) && visit(c.entry); {
		c.next()
	}
}

// ascendAt calls visit, in order, for at least the keys in iv that existed at a revision, until it
// returns false. The entries are sufficient for entry.at. s must be pinned or locked.
func (s *State) ascendAt(iv interval, at int64, withValues bool, visit func(*entry) bool) error {
	switch {
	case iv.single:
		e, err := s.findAt(iv.start, at)
		if e != nil && err == nil {
			visit(e)
		}
		return err
	case !s.isLayered() && (at == s.meta.revision || s.dead.Len() == 0):
		s.live.ascend(iv, visit)
		return nil
	}
	c, missing := s.cursor(at, false), 0
	c.withValues = withValues
	for c.seek(iv.start); c.entry != nil && iv.contains(c.entry.key) && visit(c.entry); {
		missing++
		if c.entry.existedAt(at) {
			missing = 0
		}
		if missing < maxMissingKeys {
			c.next()
		} else {
			missing = 0
			c.skipMissing(iv)
		}
	}
	return c.failure()
}

// skipMissing is like next for a key that did not exist, but also passes over the following pages
// whose keys did not. A run lists deleted keys until it is merged, and the head of a queue would
// otherwise follow millions of them.
func (c *cursor) skipMissing(iv interval) {
	if len(c.runs) == 0 || c.at < c.s.disk.horizon { // an older count is as slow as a scan
		c.next()
		return
	}
	from := c.entry.key + "\x00"
	for pages := 1; iv.contains(from); pages *= 2 {
		end := from // the nearest key that is that many pages ahead in any run
		for i := range c.runs {
			ahead := c.runs[i].KeyAhead(from, pages)
			if ahead > from && (end == from || ahead < end) {
				end = ahead
			}
		}
		count, err := c.s.countAt(context.Background(), interval{start: from, end: end}, c.at)
		c.err = cmp.Or(c.err, err)
		if end == from || count > 0 || err != nil {
			break
		}
		from = end
	}
	c.seek(from)
}

// ascendExisting is like ascendAt at the latest revision, but visits only existing keys.
func (s *State) ascendExisting(iv interval, withValues bool, visit func(*entry) bool) error {
	return s.ascendAt(iv, s.meta.revision, withValues, func(e *entry) bool {
		return e.dead() || visit(e)
	})
}

// countAt returns the number of keys in iv that existed at a revision. s must be pinned or locked.
func (s *State) countAt(ctx context.Context, iv interval, at int64) (count int64, err error) {
	switch {
	case iv.single:
		e, err := s.findAt(iv.start, at)
		if e != nil && e.existedAt(at) {
			count = 1
		}
		return count, err
	case !iv.unbounded && iv.end <= iv.start:
		return 0, nil
	}
	for _, l := range s.layers() {
		count += l.weightAt(iv, at)
	}
	stored, err := s.disk.weightAt(ctx, s.source(), iv, at)
	return count + stored, err
}
