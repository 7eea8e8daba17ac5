package mvcc

import (
	"cmp"
	"errors"
	"slices"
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

// searchIndex searches both indexes. s must be pinned or locked.
func (c *changeSearch) searchIndex(s *State) error {
	switch {
	case c.from < s.meta.compacted:
		return ErrCompacted
	case c.to > s.meta.revision:
		return ErrFutureRev
	case c.from <= s.disk.horizon && s.hasHistoryOnDisk():
		if err := c.searchDisk(s); err != nil {
			return err
		}
	}
	visit := func(e *entry) bool {
		if c.work--; e.main >= c.from {
			c.searchEntry(e, s.disk.horizon)
		}
		return c.work >= 0
	}
	s.live.ascendChanged(c.iv, c.from, visit)
	s.dead.ascendChanged(c.iv, c.from, visit)
	if c.work < 0 {
		return errLong
	}
	return nil
}

// searchEntry adds the changes of a key, except for those that searchDisk finds.
func (c *changeSearch) searchEntry(e *entry, horizon int64) {
	from := c.from
	if !isLong(e.key) {
		from = max(from, horizon+1)
	}
	older := e.older()
	for _, r := range older[countUpTo(older, from-1):] {
		if c.work--; r.main > c.to || c.work < 0 {
			return
		}
		c.add(r)
	}
	if from <= e.main && e.main <= c.to {
		c.add(olderRevision{e.main, e.sub, e.dead()})
	}
}

// searchDisk adds the changes up to the horizon. It moves backward, because the disk index lists
// the oldest revision of a key last.
func (c *changeSearch) searchDisk(s *State) error {
	if 2*diskWork*s.live.count(c.iv) > c.work { // most keys take two steps or more
		return errLong
	}
	d, err := newDiskIterator(s.source(), diskIndexPrefix)
	if err != nil {
		return err
	}
	switch {
	case c.iv.single:
		d.seekOldest(c.iv.start, c.from)
	case c.iv.unbounded:
		d.load(d.it.Last())
	default:
		d.seekBefore(c.iv.end)
	}
	var skipped string // a step is cheaper than a seek, so only a key's second skip is a seek
	for ; d.valid() && string(d.key) >= c.iv.start && c.work >= 0; c.work -= diskWork {
		switch main := d.rev.Main; {
		case c.from <= main && main <= min(c.to, s.disk.horizon):
			c.work += diskWork - 1 // a scan would not save this step
			c.add(d.older())
			d.load(d.it.Prev())
		case !d.isAt(skipped):
			skipped = string(d.key)
			d.load(d.it.Prev())
		case main < c.from:
			d.seekOldest(skipped, c.from)
		default:
			d.seekBefore(skipped)
		}
	}
	return d.close()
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
