package mvcc

import (
	"cmp"
	"slices"
	"sort"
)

// garbage is a queue of the revisions that compactions can drop, ordered by the compaction revision
// that drops them. It grows with every overwrite until the next compaction, so it is stored in
// blocks to avoid copying one large slice.
type garbage struct {
	blocks   [][]garbageItem // no block is empty
	head     int             // offset of the first remaining item in blocks[0]
	dequeued int64           // garbageItem.total of the last dequeued item
	total    int64           // cumulative size of all items ever added
	// freed is the part of total that compactions have already subtracted from the logical size.
	freed int64
}

// garbageBlock is the number of items in a full block.
const garbageBlock = 1024

// garbageItem is an obsolete revision of a key. The field at is the lowest compaction revision that
// drops it.
type garbageItem struct {
	at    int64
	total int64 // cumulative size of this item and all earlier ones
	main  int64
	sub   uint32
	sized uint32 // copy of entry.sized
	key   string
}

// sizeBytes returns the logical size of the revision.
func (d garbageItem) sizeBytes() int64 {
	return int64(len(d.key)) + int64(d.sized&valueBits) + recordOverheadBytes
}

func (d garbageItem) removed() removedChange {
	return removedChange{d.main, d.sub, d.sized&followedBit != 0}
}

// add appends a revision. It returns a pointer through which the caller can set followedBit, valid
// until the next call to add.
func (g *garbage) add(at int64, rev Revision, sized uint32, key string, sizeBytes int64) *uint32 {
	g.total += sizeBytes
	last := len(g.blocks) - 1
	if last < 0 || len(g.blocks[last]) == garbageBlock {
		var block []garbageItem
		if last >= 0 { // only the first block starts small
			block = make([]garbageItem, 0, garbageBlock)
		}
		g.blocks = append(g.blocks, block)
		last++
	}
	g.blocks[last] = append(g.blocks[last], garbageItem{
		at: at, total: g.total, main: rev.Main, sub: rev.Sub, sized: sized, key: key,
	})
	return &g.blocks[last][len(g.blocks[last])-1].sized
}

// len returns the number of items.
func (g *garbage) len() int {
	if len(g.blocks) == 0 {
		return 0
	}
	return (len(g.blocks)-1)*garbageBlock + len(g.blocks[len(g.blocks)-1]) - g.head
}

// compact returns the number of bytes that a compaction at the revision frees, excluding those
// already freed by earlier calls.
func (g *garbage) compact(at int64) int64 {
	freed := g.upTo(at) - g.freed
	if freed <= 0 {
		return 0
	}
	g.freed += freed
	return freed
}

// upTo returns the cumulative size of all items dropped by compactions up to the revision.
func (g *garbage) upTo(at int64) int64 {
	i := sort.Search(len(g.blocks), func(i int) bool {
		return g.blocks[i][len(g.blocks[i])-1].at > at
	})
	if i < len(g.blocks) {
		first := 0
		if i == 0 {
			first = g.head
		}
		rest := g.blocks[i][first:]
		if n := sort.Search(len(rest), func(n int) bool { return rest[n].at > at }); n > 0 {
			return rest[n-1].total
		}
	}
	if i == 0 {
		return g.dequeued
	}
	return g.blocks[i-1][len(g.blocks[i-1])-1].total
}

// item returns the item that covers an offset.
func (g *garbage) item(offset int64) garbageItem {
	block := g.blocks[sort.Search(len(g.blocks), func(i int) bool {
		return g.blocks[i][len(g.blocks[i])-1].total > offset
	})]
	return block[sort.Search(len(block), func(i int) bool { return block[i].total > offset })]
}

// next dequeues the next item that a compaction at the revision drops, if there is one.
func (g *garbage) next(at int64) (garbageItem, bool) {
	if !g.pending(at) {
		return garbageItem{}, false
	}
	block := g.blocks[0]
	d := block[g.head]
	block[g.head].key = ""
	g.dequeued = d.total
	if g.head++; g.head == len(block) {
		g.blocks[0], g.head = nil, 0
		g.blocks = g.blocks[1:]
	}
	return d, true
}

// peek returns the ith remaining item.
func (g *garbage) peek(i int) garbageItem {
	return g.blocks[(g.head+i)/garbageBlock][(g.head+i)%garbageBlock]
}

// discard dequeues all items that a compaction at the revision drops, and returns the size of those
// that no compaction has freed yet. Unlike next, it does not affect copies of the queue.
func (g *garbage) discard(at int64) int64 {
	n := sort.Search(g.len(), func(i int) bool { return g.peek(i).at > at })
	g.dequeued = g.upTo(at)
	for g.head += n; len(g.blocks) > 0 && g.head >= len(g.blocks[0]); g.blocks = g.blocks[1:] {
		g.head, g.blocks[0] = g.head-len(g.blocks[0]), nil
	}
	return g.compact(at)
}

// pending reports whether the queue has an item that a compaction at the revision drops.
func (g *garbage) pending(at int64) bool {
	return len(g.blocks) > 0 && g.blocks[0][g.head].at <= at
}

// garbageAt returns the latest revision of e as an item for addAll.
func (e *entry) garbageAt(at int64) garbageItem {
	return garbageItem{at, e.sizeBytes(), e.main, e.sub, e.sized, e.key}
}

// addAll sorts and appends items, none of which may be dropped before an item in the queue. The
// total field of each must hold the item's own size.
func (g *garbage) addAll(all []garbageItem) {
	slices.SortFunc(all, func(a, b garbageItem) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.main, b.main),
			cmp.Compare(a.sub, b.sub))
	})
	for _, d := range all {
		g.add(d.at, Revision{d.main, d.sub}, d.sized, d.key, d.total)
	}
}

// garbageMerger merges copies of both queues, in the order in which compactions drop the items.
type garbageMerger struct {
	superseded, tombstones garbage
	i, j                   int // positions in the two
}

func (m *garbageMerger) next() (item garbageItem, ok bool) {
	hasPut, hasTombstone := m.i < m.superseded.len(), m.j < m.tombstones.len()
	switch {
	case hasTombstone && (!hasPut || m.tombstones.peek(m.j).at < m.superseded.peek(m.i).at):
		m.j++
		return m.tombstones.peek(m.j - 1), true
	case hasPut:
		m.i++
		return m.superseded.peek(m.i - 1), true
	}
	return item, false
}
