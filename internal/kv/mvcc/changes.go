package mvcc

import (
	"cmp"
	"errors"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// One call of Changes does a bounded amount of work, because the other watchers of a stream wait
// for it. The unit is a visit of an entry in memory.
const (
	maxChangeWork = 1 << 18
	// diskWork is the cost of a step in the disk index or in the records.
	diskWork = 8
	// bytesPerWork is the length of a value that costs one unit to read past.
	bytesPerWork = 128
)

// Selection selects the changes that a watcher receives.
type Selection struct {
	// Key and End give the range as in a RangeRequest.
	Key, End        string
	NoPut, NoDelete bool
}

// Changes lists the selected changes in the revisions [from, next), in order. Invariant: from <
// next <= to+1. The list ends at the first revision boundary after limit changes, or earlier. It
// returns ErrCompacted if from has been compacted. It is safe for concurrent use.
//
// The index has the revisions of each key, so the cost depends on the keys of the range that have
// changed, and not on the other writes. If those keys are very many, the range has a large share of
// the records, and Changes scans a section of the records instead.
func (s *State) Changes(
	of Selection, from, to int64, limit int,
) (changes []Revision, next int64, err error) {
	search := func(work int) *changeSearch {
		return &changeSearch{
			Selection: of, iv: intervalOf([]byte(of.Key), []byte(of.End)), from: from, to: to,
			limit: limit, work: work,
		}
	}
	c := search(shortScan)
	s.mu.RLock()
	if err = errLong; from > s.disk.horizon {
		err = c.searchIndex(s)
	}
	s.mu.RUnlock()
	if errors.Is(err, errLong) {
		pinned, snapshot := s.pin()
		defer snapshot.Close()
		c = search(s.maxChangeWork)
		if err = c.searchIndex(pinned); errors.Is(err, errLong) {
			c = search(s.maxChangeWork)
			err = c.scanRecords(pinned)
		}
	}
	if err != nil {
		return nil, 0, err
	}
	c.trim()
	return slices.Clone(c.found), c.to + 1, nil // without the spare capacity
}

// changeSearch collects the oldest changes of a Selection.
type changeSearch struct {
	Selection
	iv interval
	// from and to are the first and the last revision to include. trim lowers to.
	from, to int64
	limit    int
	work     int // what remains; the search ends with errLong once it is negative
	found    []Revision
	sorted   int // the length of found after the last trim
}

func (c *changeSearch) add(r olderRevision) {
	if r.dead && c.NoDelete || !r.dead && c.NoPut {
		return
	}
	if c.found = append(c.found, Revision{r.main, r.sub}); len(c.found) > 2*max(c.limit, c.sorted) {
		c.trim()
	}
}

// trim sorts the changes, and gives up the revisions that are entirely beyond the limit.
func (c *changeSearch) trim() {
	slices.SortFunc(c.found, Revision.Compare)
	if len(c.found) > c.limit {
		c.to = c.found[c.limit-1].Main
		n, _ := slices.BinarySearchFunc(c.found, Revision{Main: c.to + 1}, Revision.Compare)
		c.found = c.found[:n]
	}
	c.sorted = len(c.found)
}

// searchIndex searches all runs and layers. s must be pinned or locked.
func (c *changeSearch) searchIndex(s *State) error {
	switch {
	case c.from < s.meta.compacted:
		return ErrCompacted
	case c.to > s.meta.revision:
		return ErrFutureRev
	}
	for _, r := range s.disk.runs { // oldest first, because the limit may make the others needless
		if r.Last < c.from || r.First > c.to {
			continue
		}
		if err := c.searchRun(s.source(), r); err != nil {
			return err
		}
	}
	visit := func(e *entry) bool {
		if c.work--; e.main >= c.from {
			c.searchEntry(e)
		}
		return c.work >= 0
	}
	for _, l := range s.layers() {
		l.live.ascendChanged(c.iv, c.from, visit)
		l.dead.ascendChanged(c.iv, c.from, visit)
	}
	if c.work < 0 {
		return errLong
	}
	return nil
}

// searchEntry adds the changes of a key in one layer.
func (c *changeSearch) searchEntry(e *entry) {
	older := e.older()
	for _, r := range older[countUpTo(older, c.from-1):] {
		if c.work--; r.main > c.to || c.work < 0 {
			return
		}
		c.add(r)
	}
	if c.from <= e.main && e.main <= c.to {
		c.add(olderRevision{e.main, e.sub, e.dead()})
	}
}

// searchRun adds the changes in a run.
func (c *changeSearch) searchRun(from pebbledb.Reader, r *keyrun.Run) error {
	it := runIterators.Get().(*keyrun.Iterator)
	defer runIterators.Put(it)
	pages := keyrun.Pages{Since: c.from, Until: c.iv.end}
	if c.iv.single {
		pages.Until = c.iv.start
	}
	it.Reset(r, from, pages)
	for it.Seek(c.iv.start, c.to); c.iv.containsPosition(it) && c.work >= 0; c.work -= diskWork {
		c.searchKey(it, string(it.Key()))
	}
	return indexError(it.Err())
}

// searchKey adds the changes of the key at which the iterator is, and moves it to the next key.
func (c *changeSearch) searchKey(it *keyrun.Iterator, key string) {
	seen := 0
	for it.SkipTo(key, c.to); it.IsAt(key) && it.Main() >= c.from; it.SkipTo(key, c.to) {
		// The run has the newest changes first, but the oldest are wanted. Halving the range of
		// revisions reaches them without visiting all others.
		if seen > c.limit && it.Main() > c.from {
			seen = 0
			c.to = c.from + (it.Main()-c.from)/2
			c.found = slices.DeleteFunc(c.found, func(r Revision) bool { return r.Main > c.to })
			continue
		}
		change := it.Change()
		if change == nil {
			return
		}
		c.add(olderRevision{change.Main, change.Sub, change.Deleted})
		seen++
		c.work--
		it.Next()
	}
	it.SkipTo(key, 0)
}

// scanRecords reads the records in order until the limit or the work is exhausted. It reads at
// least one revision. s must be pinned.
func (c *changeSearch) scanRecords(s *State) error {
	last := c.from
	err := eachHead(s.source(), c.from, c.to+1, func(rev Revision, r record) error {
		if rev.Main > last && (c.work < 0 || len(c.found) >= c.limit) {
			c.to = min(c.to, rev.Main-1)
			return errStepFull
		}
		last = rev.Main
		c.work -= diskWork + cmp.Or(len(r.compressed), len(r.value))/bytesPerWork
		if c.iv.contains(string(r.key)) {
			c.add(olderRevision{rev.Main, rev.Sub, r.tombstone})
		}
		return nil
	})
	if errors.Is(err, errStepFull) {
		return nil
	}
	return err
}
