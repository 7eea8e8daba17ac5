package index

import (
	"sync"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// A gap is a range of keys that the runs list, but that do not exist. A run lists a deleted key
// until a merge after a compaction drops it, so the head of a queue can follow millions of them:
//
//	runs     x x x x x x x x x x x x x o o o o o       x: deleted    o: exists
//	layers                             x x       o o
//	         |---------------- gap --------|
//
// Visiting each would take seconds. A cursor therefore has two shortcuts:
//
//   - It finds the end of a long gap by counting the keys of ever larger ranges, which needs only
//     the weights of the pages. That still reads dozens of pages.
//   - It remembers where the gap ended, so that the next read of the same queue needs one search.
const (
	// minGapKeys is the number of consecutive deleted keys after which a cursor looks for a
	// remembered gap. Visiting fewer is faster than another search of all runs.
	minGapKeys = 8
	// minKeptGapKeys is the number of visited keys after which a gap is remembered. It exceeds the
	// minGapKeys that every read of a remembered inner gap visits.
	minKeptGapKeys = 2 * minGapKeys
	// maxMissingKeys is the number of consecutive deleted keys after which counting starts.
	maxMissingKeys = 256
	// maxGapBytes limits the memory of the remembered gaps. Each takes gapBytes and its two keys.
	maxGapBytes = 256 << 10
	gapBytes    = 100
)

// gap states that no key from its start up to, but not including, end existed at a revision that is
// not before the horizon.
//
// A put may have created such a key since. That put is in a layer for as long as the horizon stays
// the same. So a read at the revision or a later one may skip the gap in the runs, but not in the
// layers. Merges do not matter, because they do not change which keys existed at the horizon.
type gap struct {
	end      string
	revision int64
}

// gapCache holds the gaps of one horizon. It is safe for concurrent use.
type gapCache struct {
	mu        sync.Mutex
	horizon   int64
	byStart   map[string]gap
	sizeBytes int64
}

// end returns the end of a gap that a read at a revision may skip, or "" if none starts at a key.
func (c *gapCache) end(start string, horizon, at int64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.byStart[start]
	if horizon != c.horizon || at < g.revision {
		return ""
	}
	return g.end
}

// keep remembers a gap, unless a newer one with the same start is known. If the cache is full, it
// forgets all others: each then costs one slow read.
func (c *gapCache) keep(start string, g gap, horizon int64) {
	if assert.Enabled() {
		assert.That(start <= g.end && horizon <= g.revision,
			"the gap %+v follows its start %q and the horizon %d", g, start, horizon)
	}
	cost := int64(gapBytes + len(start) + len(g.end))
	c.mu.Lock()
	defer c.mu.Unlock()
	if horizon < c.horizon || cost > maxGapBytes {
		return
	}
	if horizon > c.horizon || c.sizeBytes+cost > maxGapBytes {
		c.horizon = horizon
		c.byStart = make(map[string]gap)
		c.sizeBytes = 0
	}
	old, exists := c.byStart[start]
	if old.revision > g.revision {
		return
	}
	if exists {
		c.sizeBytes -= int64(gapBytes + len(start) + len(old.end))
	}
	c.byStart[start] = g
	c.sizeBytes += cost
}

// ascendOverGaps is like Ascend, but may skip the keys that did not exist at the cursor's revision.
func (c *Cursor) ascendOverGaps(iv Interval, visit func(*Entry) bool) {
	// Before the horizon, the runs also have later changes, and a count is as slow as a scan.
	if len(c.runs) == 0 || c.At < c.view.Disk.Horizon {
		c.Ascend(iv, visit)
		return
	}
	// A gap at the start of the range is the usual case, and can be skipped with the first search.
	c.seekTrees(iv.Start)
	gapEnd := c.view.Cache.gaps.end(iv.Start, c.view.Disk.Horizon, c.At)
	c.seekRuns(max(iv.Start, gapEnd))
	c.load()
	kind := leadingGap
	for c.isIn(iv) {
		if !c.Entry.ExistedAt(c.At) {
			proceed := c.crossGap(iv, kind, visit)
			if !proceed {
				return
			}
			continue
		}
		if !visit(c.Entry) {
			return
		}
		kind = innerGap
		c.Next()
	}
}

// gapKind determines the key under which a gap is remembered.
type gapKind uint8

const (
	// leadingGap precedes the first existing key of a range, and starts where the range does.
	leadingGap gapKind = iota
	// innerGap follows an existing key. It starts at the deleted key number minGapKeys, because a
	// lookup after every existing key would slow down all lists.
	innerGap
)

// crossGap moves from a key that did not exist to the next one that did, or past the end of iv. It
// calls visit for the keys that it does not skip, so that callers can limit their work, and returns
// false if visit did.
func (c *Cursor) crossGap(iv Interval, kind gapKind, visit func(*Entry) bool) bool {
	gaps := &c.view.Cache.gaps
	horizon := c.view.Disk.Horizon
	// Invariant: no key in [start, end) existed.
	start := iv.Start
	end := ""
	missing := 0
	for c.isIn(iv) && !c.Entry.ExistedAt(c.At) {
		if !visit(c.Entry) {
			return false
		}
		missing++
		key := c.Entry.Key
		startsInnerGap := kind == innerGap && missing == minGapKeys
		if startsInnerGap {
			start = key
			end = gaps.end(start, horizon, c.At)
		}
		switch {
		case startsInnerGap && end > key:
			c.advanceTrees(key)
			c.seekRuns(end)
			c.load()
		case missing%maxMissingKeys == 0:
			end = c.skipEmptyPages(key+"\x00", iv)
			c.Seek(end)
		default:
			end = max(end, key)
			c.Next()
		}
	}
	// A gap is renewed only once it has grown by several keys. A newer revision makes it useless
	// for the concurrent reads that have pinned an older one.
	if missing >= minKeptGapKeys && c.Failure() == nil {
		if c.Entry != nil {
			end = c.Entry.Key
		}
		gaps.keep(start, gap{end: end, revision: c.At}, horizon)
	}
	return true
}

// skipEmptyPages returns a key such that none from the given one up to it existed. It doubles the
// number of pages that it tries to skip until they have an existing key.
func (c *Cursor) skipEmptyPages(from string, iv Interval) string {
	for pages := 1; iv.Contains(from); pages *= 2 {
		end := c.keyAhead(from, pages)
		if end == from {
			break // no run has a further page
		}
		existing := c.Count(Interval{Start: from, End: end})
		if existing > 0 || c.err != nil {
			break
		}
		from = end
	}
	return from
}

// keyAhead returns the nearest key that is a number of pages after from in any run, or from if
// there is none.
func (c *Cursor) keyAhead(from string, pages int) string {
	nearest := from
	for i := range c.runs {
		ahead := c.runs[i].KeyAhead(from, pages)
		if ahead <= from {
			continue
		}
		if nearest == from || ahead < nearest {
			nearest = ahead
		}
	}
	return nearest
}
