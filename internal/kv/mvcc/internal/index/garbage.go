package index

import (
	"cmp"
	"slices"
	"sort"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// Garbage is a queue of the revisions that compactions can drop, ordered by the compaction revision
// that drops them. It grows with every overwrite until the next compaction, so it is stored in
// blocks to avoid copying one large slice.
//
// An offset in the queue is the logical size of all items before it, so that the effect of a
// compaction takes a search instead of a visit of each item:
//
//	0              dequeued                  freed                       Total
//	|   pruned     |   compacted, not pruned |   still readable          |
type Garbage struct {
	blocks   [][]GarbageItem // none is empty, and all but the last are full
	head     int             // position of the first remaining item in blocks[0]
	dequeued int64           // GarbageItem.Total of the last dequeued item
	Total    int64           // cumulative size of all items ever added
	// freed is the part of Total that compactions have already subtracted from the logical size.
	freed int64
	// copied is Total as of the last Copy. A copy may still read the items up to that offset.
	copied int64
}

// garbageBlock is the number of items in a full block.
const garbageBlock = 1024

// GarbageItem is an obsolete revision of a key.
type GarbageItem struct {
	at    int64 // the lowest compaction revision that drops it
	Total int64 // the offset at which it ends
	// Main and Sub are the revision.
	Main  int64
	Sub   uint32
	sized uint32 // copy of Entry.sized
	Key   string
}

// SizeBytes returns the logical size of the revision.
func (item GarbageItem) SizeBytes() int64 {
	return int64(len(item.Key)) + int64(item.sized&valueBits) + record.OverheadBytes
}

// Followed reports whether the revision was not the last change in its transaction.
func (item GarbageItem) Followed() bool { return item.sized&followedBit != 0 }

// Dead reports whether the revision is a tombstone.
func (item GarbageItem) Dead() bool { return item.sized&deadBit != 0 }

// DroppedAt returns the lowest compaction revision that drops the item. For a put, that is the
// revision that has replaced it.
func (item GarbageItem) DroppedAt() int64 { return item.at }

// Push appends the latest revision of e, which a compaction at the given revision drops. The result
// is valid until the next call.
func (g *Garbage) Push(at int64, e *Entry) ChangeMark {
	return g.add(e.GarbageAt(at))
}

// add appends an item, and sets its Total. The result is valid until the next call.
func (g *Garbage) add(item GarbageItem) ChangeMark {
	if assert.Enabled() && g.Len() > 0 {
		// All searches rely on this order.
		previous := g.peek(g.Len() - 1).at
		assert.That(previous <= item.at, "garbage of revision %d follows that of %d", item.at,
			previous)
	}
	g.Total += item.SizeBytes()
	item.Total = g.Total
	last := len(g.blocks) - 1
	if last < 0 || len(g.blocks[last]) == garbageBlock {
		var block []GarbageItem
		if last >= 0 { // only the first block starts small
			block = make([]GarbageItem, 0, garbageBlock)
		}
		g.blocks = append(g.blocks, block)
		last++
	}
	block := append(g.blocks[last], item)
	g.blocks[last] = block
	return ChangeMark{&block[len(block)-1].sized}
}

// Len returns the number of items.
func (g *Garbage) Len() int {
	if len(g.blocks) == 0 {
		return 0
	}
	return (len(g.blocks)-1)*garbageBlock + len(g.blocks[len(g.blocks)-1]) - g.head
}

// Compact marks the items that a compaction at the revision drops as freed. It returns their size,
// excluding the items that earlier calls have freed.
func (g *Garbage) Compact(at int64) int64 {
	freed := g.UpTo(at) - g.freed
	if freed <= 0 {
		return 0 // an earlier call has covered the revision
	}
	g.freed += freed
	return freed
}

// UpTo returns the cumulative size of all items dropped by compactions up to the revision.
func (g *Garbage) UpTo(at int64) int64 {
	n := g.countUpTo(at)
	if n == 0 {
		return g.dequeued
	}
	return g.peek(n - 1).Total
}

// countUpTo returns the number of remaining items that a compaction at the revision drops.
func (g *Garbage) countUpTo(at int64) int {
	return sort.Search(g.Len(), func(i int) bool { return g.peek(i).at > at })
}

// Item returns the item that covers an offset, which must be that of a remaining item.
func (g *Garbage) Item(offset int64) GarbageItem {
	return *g.peek(sort.Search(g.Len(), func(i int) bool { return g.peek(i).Total > offset }))
}

// EachAfter calls visit for the items that a compaction at the revision leaves, in order, until it
// fails.
func (g *Garbage) EachAfter(at int64, visit func(GarbageItem) error) error {
	for i, n := g.countUpTo(at), g.Len(); i < n; i++ {
		if err := visit(*g.peek(i)); err != nil {
			return err
		}
	}
	return nil
}

// Next dequeues the next item that a compaction at the revision drops, if there is one.
func (g *Garbage) Next(at int64) (GarbageItem, bool) {
	if !g.Pending(at) {
		return GarbageItem{}, false
	}
	block := g.blocks[0]
	item := block[g.head]
	if item.Total > g.copied {
		// The key is freed early. Otherwise, it stays in memory until its block is dropped.
		block[g.head].Key = ""
	}
	g.dequeued = item.Total
	g.head++
	if g.head == len(block) {
		g.dropBlock()
	}
	return item, true
}

// dropBlock removes the first block, all of whose items have been dequeued.
func (g *Garbage) dropBlock() {
	g.head -= len(g.blocks[0])
	g.blocks[0] = nil
	g.blocks = g.blocks[1:]
}

// peek returns the ith remaining item.
func (g *Garbage) peek(i int) *GarbageItem {
	return &g.blocks[(g.head+i)/garbageBlock][(g.head+i)%garbageBlock]
}

// Discard dequeues all items that a compaction at the revision drops, and returns the size of those
// that no compaction has freed yet.
func (g *Garbage) Discard(at int64) int64 {
	g.dequeued = g.UpTo(at)
	g.head += g.countUpTo(at)
	for len(g.blocks) > 0 && g.head >= len(g.blocks[0]) {
		g.dropBlock()
	}
	return g.Compact(at)
}

// Pending reports whether the queue has an item that a compaction at the revision drops.
func (g *Garbage) Pending(at int64) bool {
	return len(g.blocks) > 0 && g.blocks[0][g.head].at <= at
}

// GarbageAt returns the latest revision of e as an item that a compaction at the given revision
// drops. Its Total is set when it is added to a queue.
func (e *Entry) GarbageAt(at int64) GarbageItem {
	return GarbageItem{at: at, Main: e.Main, Sub: e.Sub, sized: e.sized, Key: e.Key}
}

// AddAll sorts and appends items, none of which may be dropped before an item in the queue.
func (g *Garbage) AddAll(all []GarbageItem) {
	slices.SortFunc(all, func(a, b GarbageItem) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.Main, b.Main),
			cmp.Compare(a.Sub, b.Sub))
	})
	for _, item := range all {
		g.add(item)
	}
}

// GarbageMerger merges copies of both queues, in the order in which compactions drop the items.
type GarbageMerger struct {
	superseded, tombstones Garbage
	// nextPut and nextTombstone are the positions in the two queues.
	nextPut, nextTombstone int
}

// NewGarbageMerger returns a GarbageMerger of the items that both queues have now.
func NewGarbageMerger(superseded, tombstones *Garbage) GarbageMerger {
	return GarbageMerger{superseded: superseded.Copy(), tombstones: tombstones.Copy()}
}

// SkipUpTo moves to the first item that a compaction at the revision leaves.
func (m *GarbageMerger) SkipUpTo(at int64) {
	m.nextPut = m.superseded.countUpTo(at)
	m.nextTombstone = m.tombstones.countUpTo(at)
}

// Next returns the next item, or false at the end.
func (m *GarbageMerger) Next() (item GarbageItem, ok bool) {
	hasPut := m.nextPut < m.superseded.Len()
	takesTombstone := m.nextTombstone < m.tombstones.Len()
	if hasPut && takesTombstone {
		// A tombstone is queued one revision later than the put that it hides, so it follows it.
		takesTombstone = m.tombstones.peek(m.nextTombstone).at < m.superseded.peek(m.nextPut).at
	}
	switch {
	case takesTombstone:
		item = *m.tombstones.peek(m.nextTombstone)
		m.nextTombstone++
	case hasPut:
		item = *m.superseded.peek(m.nextPut)
		m.nextPut++
	default:
		return GarbageItem{}, false
	}
	return item, true
}

// Copy returns a queue that shares the items of g. It counts as a change of g. One of the two may
// be changed while the other is being read, because each has its own length of the last block.
func (g *Garbage) Copy() Garbage {
	g.copied = g.Total
	c := *g
	c.blocks = slices.Clone(g.blocks)
	return c
}
