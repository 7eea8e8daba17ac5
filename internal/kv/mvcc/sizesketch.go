package mvcc

import (
	"hash/maphash"
	"slices"
)

const (
	// maxSketchBytes is the memory of a sketch, which is enough for about 10,000 rows.
	maxSketchBytes = 2 << 20
	// counterBytes estimates the memory of a counter, without its name.
	counterBytes = 180
)

// sketch sums weights by row in bounded memory. It is the weighted form of the algorithm of Misra
// and Gries; see Anderson et al., "A High-Performance Algorithm for Identifying Frequent Items in
// Data Streams" (2017). When it is full, it subtracts the median from all counters, which frees at
// least half of them.
type sketch struct {
	counters []counter
	// positions has the positions in counters by a hash; see find. A map by name would need a
	// string for each row.
	positions map[uint64]int
	seed      maphash.Seed
	// names holds the names of the counters, in their order.
	names               []byte
	usedBytes, maxBytes int64
	// errorBytes is the total of those medians. No weight is too high, or too low by more.
	errorBytes int64
	hasPurged  bool
	weights    []int64 // the buffer of purge
}

// counter is a row of a sketch.
type counter struct {
	rowRef
	weight int64
	// size is the sum since the counter was created. isComplete is set if that was before the first
	// purge, so that no earlier counter of the row can have been dropped.
	size       Size
	isComplete bool
}

func newSketch(maxBytes int64) *sketch {
	return &sketch{positions: make(map[uint64]int), seed: maphash.MakeSeed(), maxBytes: maxBytes}
}

// find returns the counter of a row, or else the key in s.positions that is free for it.
func (s *sketch) find(row rowRef) (_ *counter, free uint64) {
	for hash := maphash.Bytes(s.seed, row.name); ; hash++ {
		i, ok := s.positions[hash]
		if !ok {
			return nil, hash
		}
		if c := &s.counters[i]; c.equal(row) {
			return c, 0
		}
	}
}

func (s *sketch) add(row rowRef, size Size, weight int64) {
	c, free := s.find(row)
	if c != nil {
		c.weight += weight
		c.size.add(size, 1)
		return
	}
	s.insert(free, counter{rowRef: row, weight: weight, size: size, isComplete: !s.hasPurged})
	if s.usedBytes > s.maxBytes {
		s.purge()
	}
}

func (s *sketch) insert(free uint64, c counter) {
	if n := len(s.counters); n == cap(s.counters) {
		// The slower growth of append would leave four times the final size as garbage.
		s.counters = slices.Grow(s.counters, n)
	}
	if len(s.names)+len(c.name) > cap(s.names) {
		// All names move, so that none keeps the old array in memory.
		s.names = make([]byte, 0, min(2*len(s.names), int(s.maxBytes))+len(c.name))
		for i := range s.counters {
			s.storeName(&s.counters[i])
		}
	}
	s.storeName(&c)
	s.positions[free] = len(s.counters)
	s.counters = append(s.counters, c)
	s.usedBytes += counterBytes + int64(len(c.name))
}

// storeName copies the name of a counter to the end of s.names, which must have the capacity.
func (s *sketch) storeName(c *counter) {
	s.names = append(s.names, c.name...)
	c.name = s.names[len(s.names)-len(c.name):]
}

func (s *sketch) purge() {
	s.weights = s.weights[:0]
	for i := range s.counters {
		s.weights = append(s.weights, s.counters[i].weight)
	}
	slices.Sort(s.weights)
	median := s.weights[len(s.weights)/2]
	s.errorBytes += median
	s.hasPurged = true

	all := s.counters
	// The remaining counters and their names move to the front.
	s.counters = all[:0]
	s.names = s.names[:0]
	s.usedBytes = 0
	clear(s.positions)
	for _, c := range all {
		if c.weight > median {
			c.weight -= median
			_, free := s.find(c.rowRef)
			s.insert(free, c)
		}
	}
	clear(all[len(s.counters):]) // they would keep an outgrown s.names in memory
}

// exactSize returns the sum of all sizes that were added to a row, if the sketch has it.
func (s *sketch) exactSize(row rowRef) (_ Size, ok bool) {
	c, _ := s.find(row)
	if c == nil {
		return Size{}, !s.hasPurged
	}
	return c.size, c.isComplete
}

// sorted returns the counters in row order.
func (s *sketch) sorted() []*counter {
	all := make([]*counter, len(s.counters))
	for i := range all {
		all[i] = &s.counters[i]
	}
	slices.SortFunc(all, func(a, b *counter) int { return a.compare(b.rowRef) })
	return all
}
