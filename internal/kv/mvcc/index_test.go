package mvcc

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sort"
	"strings"
	"testing"
)

// TestTreeAgainstSlice checks counts and iteration against a sorted slice.
func TestTreeAgainstSlice(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	key := func() string { return fmt.Sprintf("%c%d", 'a'+rng.IntN(3), rng.IntN(400)) }
	live, dead := newTree(), newTree()
	where := make(map[string]*tree)
	for range 3000 {
		k := key()
		if in, ok := where[k]; ok {
			in.remove(k)
			delete(where, k)
		}
		switch rng.IntN(4) {
		case 0:
		case 1:
			dead.set(&entry{key: k})
			where[k] = dead
		default:
			live.set(&entry{key: k})
			where[k] = live
		}
		iv := intervalOf([]byte(key()), [][]byte{nil, {0}, []byte(key())}[rng.IntN(3)])
		var all []string
		n := 0
		for k, in := range where {
			if iv.contains(k) {
				all = append(all, k)
				if in == live {
					n++
				}
			}
		}
		sort.Strings(all)
		if got := live.count(iv); got != n {
			t.Fatalf("%d keys in %+v, want %d", got, iv, n)
		}
		most := rng.IntN(30)
		var got []string
		cursorOf(live, dead).ascend(iv, func(e *entry) bool {
			got = append(got, e.key)
			return len(got) < most
		})
		if want := strings.Join(all[:min(len(all), max(1, most))], " "); strings.Join(got,
			" ") != want {
			t.Fatalf("%+v gives %q, want %q", iv, got, want)
		}
	}
}

// TestCopyDoesNotChange checks that a copy, as used by long scans, is unaffected by changes to the
// original.
func TestCopyDoesNotChange(t *testing.T) {
	tr := newTree()
	for i := range 500 {
		tr.set(&entry{key: fmt.Sprintf("%03d", i), main: 1})
	}
	c := tr.copy()
	for i := range 500 {
		if i%2 == 0 {
			tr.set(&entry{key: fmt.Sprintf("%03d", i), main: 2})
		} else {
			tr.remove(fmt.Sprintf("%03d", i))
		}
	}
	n := 0
	c.ascend(intervalOf([]byte{0}, []byte{0}), func(e *entry) bool {
		if n++; e.main != 1 {
			t.Errorf("%s has revision %d", e.key, e.main)
		}
		return true
	})
	if n != 500 || tr.Len() != 250 {
		t.Errorf("%d in the copy, %d in the tree", n, tr.Len())
	}
}

func TestEntryAt(t *testing.T) {
	e := &entry{
		key: "k", main: 9, sub: 1,
		more: &history{
			older: []olderRevision{{main: 2}, {main: 4, sub: 3, dead: true}, {main: 6},
				{main: 6, sub: 2}},
		},
	}
	for _, c := range []struct {
		at   int64
		want Revision
		ok   bool
	}{
		{1, Revision{}, false}, {2, Revision{2, 0}, true}, {3, Revision{2, 0}, true},
		{4, Revision{4, 3}, false}, {5, Revision{4, 3}, false},
		{6, Revision{6, 2}, true}, {8, Revision{6, 2}, true}, {9, Revision{9, 1}, true},
		{100, Revision{9, 1}, true},
	} {
		if got, ok := e.at(c.at); got != c.want || ok != c.ok {
			t.Errorf("at %d: %+v, %v", c.at, got, ok)
		}
	}
}

// TestGarbageCountsOnce checks that the bytes freed by a compaction do not depend on when the queue
// was drained, even if draining released its blocks.
func TestGarbageCountsOnce(t *testing.T) {
	for _, n := range []int{1, garbageBlock, garbageBlock + 1, 3*garbageBlock - 1} {
		pruned, kept := &garbage{}, &garbage{}
		var at int64
		for range 4 {
			for _, g := range []*garbage{pruned, kept} {
				for i := range n {
					g.add(at+int64(i), Revision{Main: at + int64(i)}, 0, "key", 100)
				}
			}
			at += int64(n)
			want := int64(n) * 100
			if got := pruned.compact(at - 1); got != want {
				t.Errorf("%d records a round, pruned: %d bytes freed, want %d", n, got, want)
			}
			if got := kept.compact(at - 1); got != want {
				t.Errorf("%d records a round: %d bytes freed, want %d", n, got, want)
			}
			removed := 0
			for {
				d, ok := pruned.next(at - 1)
				if !ok {
					break
				}
				removed++
				if d.key != "key" {
					t.Fatalf("record %d has key %q", removed, d.key)
				}
			}
			if removed != n || pruned.pending(at-1) || len(pruned.blocks) > 0 {
				t.Errorf("%d records a round: %d removed, %d blocks held", n, removed,
					len(pruned.blocks))
			}
		}
		if pruned.compact(at) != 0 || kept.compact(at) != 0 {
			t.Error("bytes were freed twice")
		}
	}
}

// TestCacheStaysWithinBudget checks that values are evicted oldest first, and large values as soon
// as they are committed.
func TestCacheStaysWithinBudget(t *testing.T) {
	c := cache{budget: 10 * cacheCost(make([]byte, 100))}
	entryOf := func(size int) *entry {
		e, value := &entry{}, make([]byte, size)
		e.value.Store(&value)
		return e
	}
	var all []*entry
	for range 5000 {
		e := entryOf(100)
		all = append(all, e)
		c.add(e)
		c.markCommitted()
	}
	held := 0
	for i, e := range all {
		if e.value.Load() != nil {
			if held++; i < len(all)-10 {
				t.Fatalf("value %d of %d is in memory", i, len(all))
			}
		}
	}
	if held != 10 || c.used > c.budget || len(c.queue) > 2100 {
		t.Errorf("%d values, %d bytes of %d, %d slots", held, c.used, c.budget, len(c.queue))
	}
	large := entryOf(maxCachedBytes + 1)
	c.add(large)
	if large.value.Load() == nil {
		t.Error("a large value was evicted before it could be read from Pebble")
	}
	moved := &entry{}
	c.move(all[len(all)-1], moved)
	c.markCommitted()
	if large.value.Load() != nil || moved.value.Load() == nil ||
		all[len(all)-1].value.Load() != nil {
		t.Error("a large value was kept, or a moved value was lost")
	}
	for range 10 {
		c.add(entryOf(100))
	}
	c.markCommitted()
	if moved.value.Load() != nil || c.used > c.budget || c.used < 0 {
		t.Errorf("a moved value was not evicted; %d bytes used", c.used)
	}
}

// TestCacheOfReads checks that values that were read are cached within the budget. They may evict
// older values, but not those that are not in Pebble yet.
func TestCacheOfReads(t *testing.T) {
	cost := cacheCost(make([]byte, 100))
	c := cache{budget: 3 * cost}
	written, read := make([]*entry, 3), make([]*entry, 4)
	for i := range written {
		written[i] = &entry{}
		written[i].value.Store(new(make([]byte, 100)))
		c.add(written[i])
	}
	for i := range read {
		read[i] = &entry{}
	}
	inMemory := func(all []*entry) (n int) {
		for _, e := range all {
			if e.value.Load() != nil {
				n++
			}
		}
		return n
	}
	c.keep(read[0], make([]byte, 100), true)
	if inMemory(written) != 3 || inMemory(read) != 0 {
		t.Error("a value that was read evicted an uncommitted value")
	}
	c.markCommitted()
	for _, e := range read[:2] {
		c.keep(e, make([]byte, 100), true)
		c.keep(e, make([]byte, 100), true)
	}
	if inMemory(written) != 1 || inMemory(read) != 2 || c.used != 3*cost {
		t.Errorf("%d written and %d read values, %d bytes", inMemory(written), inMemory(read),
			c.used)
	}
	c.keep(read[2], make([]byte, maxCachedBytes+1), true)
	if inMemory(read) != 2 {
		t.Error("a large value was kept")
	}
	for i := range 5000 {
		c.keep(read[2+i%2], make([]byte, 100), true)
		read[2+i%2].value.Store(nil) // as when the entry is replaced
	}
	c.markCommitted()
	if c.used > c.budget || c.used < 0 || len(c.queue) > 2100 {
		t.Errorf("%d bytes of %d, %d slots", c.used, c.budget, len(c.queue))
	}
}

func TestMemoryEstimateFollowsTheKeyLength(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) {
		w.Put(make([]byte, 10), nil, 0)
		w.Put(make([]byte, 490), nil, 0)
	})
	putAndDelete(t, s, []byte("deleted"))
	write(t, s, func(w *Writer) { w.BumpRevision(1) })
	compactTo(t, s, s.Revision())
	pruneAll(t, s)
	for _, s := range []*State{s, openState(t, s.db, Options{})} {
		if got, want := s.IndexBytes(), int64(2*indexKeyBytes+500); got != want {
			t.Errorf("got %d bytes, want %d", got, want)
		}
	}
}

func cursorOf(trees ...*tree) *cursor {
	c := &cursor{at: math.MaxInt64}
	for _, t := range trees {
		c.addTree(t)
	}
	return c
}
