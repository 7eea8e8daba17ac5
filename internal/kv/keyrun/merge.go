package keyrun

import (
	"bytes"
	"container/heap"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Merge returns the changes of several runs as one Source. The runs must cover consecutive ranges
// of revisions, oldest first, and stay in the database while the Source is used. Merge only reads
// them; the package documentation describes how its output safely replaces them.
func Merge(from pebbledb.Reader, runs []*Run) Source {
	if assert.Enabled() {
		assertDisjoint(runs)
	}
	m := new(merger)
	for _, r := range runs {
		it := new(Iterator)
		it.Reset(r, from, Pages{})
		m.unstarted = append(m.unstarted, it)
	}
	return m
}

// assertDisjoint checks what iteratorHeap.Less relies on: two runs never share a revision.
func assertDisjoint(runs []*Run) {
	last := int64(0)
	for _, r := range runs {
		assert.That(r.First > last, "run %d, which starts at revision %d, follows revision %d",
			r.ID, r.First, last)
		last = max(last, r.Last) // the Last of an empty run is 0
	}
}

// merger is a k-way merge of runs.
type merger struct {
	// unstarted holds all iterators until the first call of Next. Merge reads nothing itself,
	// because its caller may hold a lock.
	unstarted []*Iterator
	started   bool // the iterators have moved from unstarted to front
	// front holds the iterators that have changes left. The first is at the last result of Next.
	front iteratorHeap
}

// Next implements Source.
func (m *merger) Next() (*Change, error) {
	if err := m.advance(); err != nil {
		return nil, err
	}
	if len(m.front) == 0 {
		return nil, nil
	}
	c := m.front[0].Change()
	return c, m.front[0].Err()
}

// advance moves past the last result of Next. That result aliases its iterator's page, so the
// iterator could not move earlier.
func (m *merger) advance() error {
	if !m.started {
		return m.start()
	}
	it := m.front[0]
	it.Next()
	if it.Valid() {
		heap.Fix(&m.front, 0)
	} else {
		heap.Pop(&m.front)
	}
	// An iterator that has failed is not valid either. Taking that for the end of its run would
	// silently drop the remaining changes.
	return it.Err()
}

// start moves each iterator to the first change of its run.
func (m *merger) start() error {
	for _, it := range m.unstarted {
		it.Seek("", Newest)
		if it.Err() != nil {
			return it.Err()
		}
		if it.Valid() {
			heap.Push(&m.front, it)
		}
	}
	m.unstarted = nil
	m.started = true
	return nil
}

// iteratorHeap implements heap.Interface in the order of a run.
type iteratorHeap []*Iterator

func (h iteratorHeap) Len() int      { return len(h) }
func (h iteratorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *iteratorHeap) Push(it any)  { *h = append(*h, it.(*Iterator)) }

func (h iteratorHeap) Less(i, j int) bool {
	order := bytes.Compare(h[i].Key(), h[j].Key())
	if order != 0 {
		return order < 0
	}
	// No two runs share a revision, so Change.Sub never has to break a tie.
	return h[i].Main() > h[j].Main()
}

func (h *iteratorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
