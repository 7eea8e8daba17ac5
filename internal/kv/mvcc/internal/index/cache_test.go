package index

import "testing"

// TestCacheStaysWithinBudget checks that values are evicted oldest first, and large values as soon
// as they are committed.
func TestCacheStaysWithinBudget(t *testing.T) {
	c := Cache{budget: 10 * cacheCost(make([]byte, 100))}
	entryOf := func(size int) *Entry {
		e, value := &Entry{}, make([]byte, size)
		e.value.Store(&value)
		return e
	}
	var all []*Entry
	for range 5000 {
		e := entryOf(100)
		all = append(all, e)
		c.Add(e)
		c.MarkCommitted()
	}
	held := 0
	for i, e := range all {
		if e.value.Load() != nil {
			held++
			if i < len(all)-10 {
				t.Fatalf("value %d of %d is in memory", i, len(all))
			}
		}
	}
	if held != 10 || c.used > c.budget || len(c.queue) > 2100 {
		t.Errorf("%d values, %d bytes of %d, %d slots", held, c.used, c.budget, len(c.queue))
	}
	large := entryOf(MaxCachedBytes + 1)
	c.Add(large)
	if large.value.Load() == nil {
		t.Error("a large value was evicted before it could be read from Pebble")
	}
	moved := &Entry{}
	c.move(all[len(all)-1], moved)
	c.MarkCommitted()
	if large.value.Load() != nil || moved.value.Load() == nil ||
		all[len(all)-1].value.Load() != nil {
		t.Error("a large value was kept, or a moved value was lost")
	}
	for range 10 {
		c.Add(entryOf(100))
	}
	c.MarkCommitted()
	if moved.value.Load() != nil || c.used > c.budget || c.used < 0 {
		t.Errorf("a moved value was not evicted; %d bytes used", c.used)
	}
}

// TestCacheOfReads checks that values that were read are cached within the budget. They may evict
// older values, but not those that are not in Pebble yet.
func TestCacheOfReads(t *testing.T) {
	cost := cacheCost(make([]byte, 100))
	c := Cache{budget: 3 * cost}
	written, read := make([]*Entry, 3), make([]*Entry, 4)
	for i := range written {
		written[i] = &Entry{}
		written[i].value.Store(new(make([]byte, 100)))
		c.Add(written[i])
	}
	for i := range read {
		read[i] = &Entry{}
	}
	inMemory := func(all []*Entry) (n int) {
		for _, e := range all {
			if e.value.Load() != nil {
				n++
			}
		}
		return n
	}
	c.Keep(read[0], make([]byte, 100), true)
	if inMemory(written) != 3 || inMemory(read) != 0 {
		t.Error("a value that was read evicted an uncommitted value")
	}
	c.MarkCommitted()
	for _, e := range read[:2] {
		c.Keep(e, make([]byte, 100), true)
		c.Keep(e, make([]byte, 100), true)
	}
	if inMemory(written) != 1 || inMemory(read) != 2 || c.used != 3*cost {
		t.Errorf("%d written and %d read values, %d bytes", inMemory(written), inMemory(read),
			c.used)
	}
	c.Keep(read[2], make([]byte, MaxCachedBytes+1), true)
	if inMemory(read) != 2 {
		t.Error("a large value was kept")
	}
	for i := range 5000 {
		c.Keep(read[2+i%2], make([]byte, 100), true)
		read[2+i%2].value.Store(nil) // as when the entry is replaced
	}
	c.MarkCommitted()
	if c.used > c.budget || c.used < 0 || len(c.queue) > 2100 {
		t.Errorf("%d bytes of %d, %d slots", c.used, c.budget, len(c.queue))
	}
	c.EvictAll()
	if c.used != 0 || c.queue != nil {
		t.Errorf("%d bytes and %d slots remain after evicting all", c.used, cap(c.queue))
	}
}
