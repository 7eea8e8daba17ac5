package read

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// One call of Changes does a bounded amount of work, because the other watchers of a stream wait
// for it. The unit is a visit of an entry in memory.
const (
	maxChangeWork = 1 << 18
	// diskWork is the cost of reaching a key in the disk index, or a record. Each further change of
	// that key is next to it, and costs one unit.
	diskWork = 8
	// bytesPerWork is the length of a value that costs one unit to read past.
	bytesPerWork = 128
)

// errEnough ends a scan of the records.
var errEnough = errors.New("the search has done enough work")

var changeIterators = sync.Pool{New: func() any { return new(keyrun.Iterator) }}

// Selection selects the changes that a watcher receives.
type Selection struct {
	// Key and End give the range as in a RangeRequest.
	Key, End        string
	NoPut, NoDelete bool
	// Compacted allows a search before the compaction revision. It finds the changes that were
	// current at that revision, and may find others, whose events are no longer readable.
	Compacted bool
}

// Changes lists the selected changes in the revisions [from, next), in order. If from <= to, then
// from < next <= to+1. The list ends at the first revision boundary after limit changes, or
// earlier. limit must be positive. Changes returns ErrCompacted if from has been compacted, and
// ErrFutureRev if to does not exist yet. It is safe for concurrent use.
//
// The index has the revisions of each key, so the cost depends on the keys of the range that have
// changed, and not on the other writes. If those keys are very many, the range has a large share of
// the records, and Changes scans a section of the records instead.
func (rd *Reader) Changes(
	of Selection, from, to int64, limit int,
) (changes []record.Revision, next int64, err error) {
	newSearch := func(work int) *changeSearch {
		return &changeSearch{
			Selection: of, iv: index.IntervalOf([]byte(of.Key), []byte(of.End)), from: from, to: to,
			limit: limit, workLeft: work,
		}
	}
	// Most watchers are only a little behind, and need neither the disk nor a snapshot.
	c := newSearch(ShortScan)
	rd.mu.RLock()
	inMemory := from > rd.current.Disk.Horizon
	if inMemory {
		err = c.searchIndex(rd.current)
	}
	rd.mu.RUnlock()
	if !inMemory || c.gaveUp() {
		c, err = rd.searchChangesPinned(newSearch)
	}
	if err != nil {
		return nil, 0, err
	}
	c.trim()
	isStuck := from <= to && c.to < from
	if isStuck {
		// The watcher would repeat the same call forever.
		return nil, 0, assert.Failed("a search for changes from %d does not end at %d", from, c.to)
	}
	return slices.Clone(c.found), c.to + 1, nil // without the spare capacity
}

// searchChangesPinned searches the whole index, and scans the records if that is too much work.
func (rd *Reader) searchChangesPinned(
	newSearch func(work int) *changeSearch,
) (*changeSearch, error) {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	c := newSearch(pinned.Effort.ChangeWork)
	if err := c.searchIndex(pinned); err != nil {
		return nil, err
	}
	if !c.gaveUp() {
		return c, nil
	}
	c = newSearch(pinned.Effort.ChangeWork)
	return c, c.scanRecords(pinned)
}

// changeSearch collects the oldest changes of a Selection.
type changeSearch struct {
	Selection
	iv index.Interval
	// from and to are the first and the last revision to include. trim lowers to.
	from, to   int64
	limit      int // the number of changes after which no further revision is included
	workLeft   int // in the units of maxChangeWork; see gaveUp
	found      []record.Revision
	trimmedLen int // the length of found after the last trim
}

// gaveUp reports whether searchIndex has run out of work. Its result is then useless: the index is
// in key order, so the keys that it has not reached may have the oldest changes.
func (c *changeSearch) gaveUp() bool { return c.workLeft < 0 }

// add records a change, unless the Selection excludes its kind.
func (c *changeSearch) add(r index.OlderRevision) {
	isExcluded := c.NoPut
	if r.Dead {
		isExcluded = c.NoDelete
	}
	if isExcluded {
		return
	}
	c.found = append(c.found, record.Revision{Main: r.Main, Sub: r.Sub})
	// Trimming only when the list has doubled bounds both its memory and the cost of sorting.
	if len(c.found) > 2*max(c.limit, c.trimmedLen) {
		c.trim()
	}
}

// trim sorts the changes, and gives up the revisions that are entirely beyond the limit.
func (c *changeSearch) trim() {
	slices.SortFunc(c.found, record.Revision.Compare)
	if len(c.found) > c.limit {
		c.to = c.found[c.limit-1].Main
		n, _ := slices.BinarySearchFunc(c.found, record.Revision{Main: c.to + 1},
			record.Revision.Compare)
		c.found = c.found[:n]
	}
	c.trimmedLen = len(c.found)
}

// searchIndex searches all runs and layers. s must be pinned or locked.
func (c *changeSearch) searchIndex(s *Source) error {
	switch {
	case c.from < s.Meta.Compacted && !c.Compacted:
		return ErrCompacted
	case c.to > s.Meta.Revision:
		return ErrFutureRev
	}
	for _, r := range s.Disk.Runs { // oldest first, because the limit may make the others needless
		if r.Last < c.from || r.First > c.to {
			continue
		}
		if err := c.searchRun(s.From, r); err != nil {
			return err
		}
	}
	visit := func(e *index.Entry) bool {
		c.workLeft--
		if e.Main >= c.from {
			c.searchEntry(e)
		}
		return c.workLeft >= 0
	}
	s.AscendChanges(c.iv, c.from, visit)
	return nil
}

// searchEntry adds the changes of a key in one layer.
func (c *changeSearch) searchEntry(e *index.Entry) {
	older := e.Older()
	for _, r := range older[index.CountUpTo(older, c.from-1):] {
		c.workLeft--
		if r.Main > c.to || c.workLeft < 0 {
			return
		}
		c.add(r)
	}
	if c.from <= e.Main && e.Main <= c.to {
		c.add(index.OlderRevision{Main: e.Main, Sub: e.Sub, Dead: e.Dead()})
	}
}

// searchRun adds the changes in a run.
func (c *changeSearch) searchRun(db pebbledb.Reader, r *keyrun.Run) error {
	it := changeIterators.Get().(*keyrun.Iterator)
	defer changeIterators.Put(it)
	pages := keyrun.Pages{Since: c.from, Until: c.iv.End}
	if c.iv.Single { // its End is empty, which would mean no bound
		pages.Until = c.iv.Start
	}
	it.Reset(r, db, pages)
	it.Seek(c.iv.Start, c.to)
	for c.iv.ContainsPosition(it) && c.workLeft >= 0 {
		c.searchKey(it, string(it.Key()))
		c.workLeft -= diskWork
	}
	return index.WrapError(it.Err())
}

// searchKey adds the changes of the key at which the iterator is, and moves it to the next key.
func (c *changeSearch) searchKey(it *keyrun.Iterator, key string) {
	seen := 0
	for {
		it.SkipTo(key, c.to) // each iteration may lower c.to
		if !it.IsAt(key) || it.Main() < c.from {
			break
		}
		// The run has the newest changes first, but the oldest are needed. Halving the range of
		// revisions reaches them without visiting all others. It also bounds this loop, to about
		// limit changes for each halving.
		if seen > c.limit && it.Main() > c.from {
			seen = 0
			c.to = c.from + (it.Main()-c.from)/2
			c.found = slices.DeleteFunc(c.found,
				func(r record.Revision) bool { return r.Main > c.to })
			continue
		}
		change := it.Change()
		if change == nil {
			return // the iterator has failed, which searchRun reports
		}
		c.add(index.OlderRevision{Main: change.Main, Sub: change.Sub, Dead: change.Deleted})
		seen++
		c.workLeft--
		it.Next()
	}
	it.SkipTo(key, 0) // passes all older changes of the key
}

// scanRecords reads the records in order until the limit or the work is exhausted. It reads at
// least one revision. s must be pinned.
func (c *changeSearch) scanRecords(s *Source) error {
	last := c.from
	err := record.EachHead(s.From, c.from, c.to+1,
		func(rev record.Revision, r record.Record) error {
			hasEnough := c.workLeft < 0 || len(c.found) >= c.limit
			if hasEnough && rev.Main > last { // a watcher receives a transaction in one piece
				c.to = min(c.to, rev.Main-1)
				return errEnough
			}
			last = rev.Main
			storedBytes := cmp.Or(len(r.Compressed), len(r.Value))
			c.workLeft -= diskWork + storedBytes/bytesPerWork
			if c.iv.Contains(string(r.Key)) {
				c.add(index.OlderRevision{Main: rev.Main, Sub: rev.Sub, Dead: r.Tombstone})
			}
			return nil
		})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
