package keyrun

import (
	"bytes"
	"container/heap"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Merge returns the changes of several runs as one Source. The runs must cover consecutive ranges
// of revisions, and stay in the database while the Source is used.
func Merge(from pebbledb.Reader, runs []*Run) Source {
	m := new(merger)
	for _, r := range runs {
		it := new(Iterator)
		it.Reset(r, from, Pages{})
		m.unstarted = append(m.unstarted, it)
	}
	return m
}

type merger struct {
	unstarted []*Iterator
	// front holds the iterators that have changes left. The first is at the last result of Next.
	front iteratorHeap
}

// Next implements Source.
func (m *merger) Next() (*Change, error) {
	if err := m.advance(); err != nil || len(m.front) == 0 {
		return nil, err
	}
	c := m.front[0].Change()
	return c, m.front[0].Err()
}

func (m *merger) advance() error {
	if m.unstarted != nil {
		return m.start()
	}
	it := m.front[0]
	it.Next()
	if it.Valid() {
		heap.Fix(&m.front, 0)
	} else {
		heap.Pop(&m.front)
	}
	return it.Err()
}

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
	return nil
}

// iteratorHeap implements heap.Interface in the order of a run.
type iteratorHeap []*Iterator

func (h iteratorHeap) Len() int      { return len(h) }
func (h iteratorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *iteratorHeap) Push(it any)  { *h = append(*h, it.(*Iterator)) }

func (h iteratorHeap) Less(i, j int) bool {
	order := bytes.Compare(h[i].Key(), h[j].Key())
	return order < 0 || order == 0 && h[i].Main() > h[j].Main() // no two runs share a revision
}

func (h *iteratorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
