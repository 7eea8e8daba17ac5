package index

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"testing"
)

// check verifies all invariants that a search relies on.
func (n node) check(t *testing.T, low, high string) (entries int) {
	t.Helper()
	within := func(key string, head uint32, skip int32) {
		if key < low || (high != "" && key >= high) {
			t.Fatalf("%q is outside of %q and %q", key, low, high)
		}
		if skip > commonPrefixLen(low, high) || head != headOf(key, skip) {
			t.Fatalf("%q has head %x at offset %d, between %q and %q", key, head, skip, low,
				high)
		}
	}
	if l := n.leaf; l != nil {
		for i, e := range l.entries {
			if i >= int(l.count) {
				if e != nil {
					t.Fatalf("%q is retained past the end of a leaf", e.Key)
				}
				continue
			}
			within(e.Key, l.at[i], l.skip)
			if e.Main > l.newest {
				t.Fatalf("%q has revision %d, but its leaf records %d", e.Key, e.Main, l.newest)
			}
			if i > 0 && l.entries[i-1].Key >= e.Key {
				t.Fatalf("%q comes before %q", l.entries[i-1].Key, e.Key)
			}
		}
		return int(l.count)
	}
	in := n.inner
	for i, c := range in.children {
		if i > int(in.count) {
			if c != (node{}) || in.sizes[i] != 0 || in.separators[i-1] != "" {
				t.Fatalf("data is retained past the %d separators of a node", in.count)
			}
			continue
		}
		if i > 0 {
			within(in.separators[i-1], in.at[i-1], in.skip)
		}
		below, above := in.fences(i, low, high)
		size := c.check(t, below, above)
		if size != in.sizes[i] {
			t.Fatalf("child %d has %d entries, but its parent records %d", i, size, in.sizes[i])
		}
		if newest := c.heads().newest; newest > in.newest {
			t.Fatalf("child %d has revision %d, but its parent records %d", i, newest, in.newest)
		}
		entries += size
	}
	return entries
}

func (t *tree) all() (keys []string) {
	t.ascend(Interval{Unbounded: true}, func(e *Entry) bool {
		keys = append(keys, e.Key)
		return true
	})
	return keys
}

// keyShapes generates keys with different patterns of shared prefixes, which the tree's prefix
// truncation depends on.
var keyShapes = map[string]func(*rand.Rand) string{
	"numbers": func(r *rand.Rand) string { return fmt.Sprintf("%032d", r.IntN(4000)) },
	"varints": func(r *rand.Rand) string {
		key := make([]byte, 8)
		binary.PutVarint(key, int64(r.IntN(4000)))
		return string(key)
	},
	"objects": func(r *rand.Rand) string {
		return fmt.Sprintf("/registry/%s/namespace-%d/%x",
			[]string{"pods", "podtemplates", "secrets"}[r.IntN(3)], r.IntN(4), r.IntN(400))
	},
	"zeros": func(r *rand.Rand) string { // zero bytes are indistinguishable from padding in a head
		return "z" + strings.Repeat("\x00", r.IntN(40)) + strings.Repeat("\x01", r.IntN(2)) +
			strings.Repeat("\x00", r.IntN(40))
	},
	"prefixes": func(r *rand.Rand) string {
		return strings.Repeat("ab", r.IntN(60)) + strings.Repeat("a", r.IntN(60))
	},
}

// TestTreeOfAnyKeys grows and shrinks trees, checks them against a map, and checks that copies do
// not change.
func TestTreeOfAnyKeys(t *testing.T) {
	for name, shape := range keyShapes {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(7, 7))
			tr, want := newTree(), make(map[string]*Entry)
			var copies []*tree
			var kept [][]string
			for step := range 30_000 {
				key := shape(random)
				grows := step/6000%2 == 0 // alternate between growing and shrinking
				if random.IntN(10) < 7 == grows {
					e := &Entry{Key: key, Main: int64(step)}
					if old := tr.set(e); old != want[key] {
						t.Fatalf("set %q returns %v, want %v", key, old, want[key])
					}
					want[key] = e
				} else {
					if old := tr.remove(key); old != want[key] {
						t.Fatalf("remove %q returns %v, want %v", key, old, want[key])
					}
					delete(want, key)
				}
				key = shape(random)
				if tr.get(key) != want[key] {
					t.Fatalf("get %q returns %v, want %v", key, tr.get(key), want[key])
				}
				if step%1500 == 1499 {
					keys := make([]string, 0, len(want))
					for key := range want {
						keys = append(keys, key)
					}
					slices.Sort(keys)
					if n := tr.root.check(t, "", ""); n != len(keys) || tr.Len() != n ||
						!slices.Equal(tr.all(), keys) {
						t.Fatalf("%d entries, %d counted, want %d", n, tr.Len(), len(keys))
					}
					for i, key := range keys {
						if got := tr.rank(key); got != i {
							t.Fatalf("rank of %q is %d, want %d", key, got, i)
						}
					}
					copies, kept = append(copies, tr.copy()), append(kept, keys)
				}
			}
			for i, c := range copies {
				if !slices.Equal(c.all(), kept[i]) {
					t.Errorf("copy %d has changed", i)
				}
			}
			for _, key := range tr.all() {
				tr.remove(key)
			}
			if tr.Len() != 0 || tr.root.leaf == nil || len(tr.all()) != 0 {
				t.Errorf("%d entries are left, %v", tr.Len(), tr.all())
			}
		})
	}
}

// TestTreeLoad checks that a bulk-loaded tree is valid and accepts insertions, whether or not it
// can reuse the heads that were computed for sorting.
func TestTreeLoad(t *testing.T) {
	for _, prefix := range []string{"", "ke", "key/000", "key/0001", "l"} {
		for _, n := range []int{
			0, 1, bulkNodeKeys, bulkNodeKeys + 1, bulkNodeKeys * bulkNodeKeys,
			bulkNodeKeys*bulkNodeKeys + 1,
			10_000,
		} {
			list := make([]loadedRecord, n)
			for i := range list {
				e := &Entry{Key: fmt.Sprintf("key/%08d", 2*i)}
				list[i] = loadedRecord{head: sortHead(e.Key, prefix), Entry: e}
			}
			tr := newTree()
			tr.load(list, prefix)
			if tr.root.check(t, "", "") != n || tr.Len() != n {
				t.Errorf("%d entries, want %d", tr.Len(), n)
			}
			for i, l := range list {
				if tr.get(l.Key) != l.Entry || tr.rank(l.Key) != i {
					t.Fatalf("%q is not found at %d", l.Key, i)
				}
			}
			for i := range list {
				tr.set(&Entry{Key: fmt.Sprintf("key/%08d", 2*i+1)})
			}
			if tr.root.check(t, "", "") != 2*n {
				t.Errorf("%d entries after doubling the tree, want %d", tr.Len(), 2*n)
			}
		}
	}
}

// TestTreeIsFull checks that inserting keys in ascending or descending order leaves no half-empty
// leaves.
func TestTreeIsFull(t *testing.T) {
	for name, at := range map[string]func(i int) int{
		"up": func(i int) int { return i }, "down": func(i int) int { return 100_000 - i },
	} {
		tr := newTree()
		for i := range 50_000 {
			tr.set(&Entry{Key: fmt.Sprintf("%08d", at(i))})
		}
		leaves := 0
		var walk func(n node)
		walk = func(n node) {
			if n.leaf != nil {
				leaves++
				return
			}
			for _, c := range n.inner.children[:n.inner.count+1] {
				walk(c)
			}
		}
		walk(tr.root)
		if most := 50_000/bulkNodeKeys + 2; leaves > most {
			t.Errorf("%s: %d leaves, want at most %d", name, leaves, most)
		}
	}
}

func BenchmarkTree(b *testing.B) {
	const keys = 100_000
	for name, shape := range map[string]string{
		"short": "%08d", "long": "/registry/pods/default/some-name-%08d",
	} {
		entries := make([]*Entry, keys)
		for i := range entries {
			entries[i] = &Entry{Key: fmt.Sprintf(shape, i*7919%keys)}
		}
		tr := newTree()
		for _, e := range entries {
			tr.set(e)
		}
		b.Run(name+" set", func(b *testing.B) {
			for i := range b.N {
				tr.set(entries[i%keys])
			}
		})
		b.Run(name+" get", func(b *testing.B) {
			for i := range b.N {
				tr.get(entries[i%keys].Key)
			}
		})
		b.Run(name+" rank", func(b *testing.B) {
			for i := range b.N {
				tr.rank(entries[i%keys].Key)
			}
		})
	}
}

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
			dead.set(&Entry{Key: k})
			where[k] = dead
		default:
			live.set(&Entry{Key: k})
			where[k] = live
		}
		iv := IntervalOf([]byte(key()), [][]byte{nil, {0}, []byte(key())}[rng.IntN(3)])
		var all []string
		n := 0
		for k, in := range where {
			if iv.Contains(k) {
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
		cursorOf(live, dead).Ascend(iv, func(e *Entry) bool {
			got = append(got, e.Key)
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
		tr.set(&Entry{Key: fmt.Sprintf("%03d", i), Main: 1})
	}
	c := tr.copy()
	for i := range 500 {
		if i%2 == 0 {
			tr.set(&Entry{Key: fmt.Sprintf("%03d", i), Main: 2})
		} else {
			tr.remove(fmt.Sprintf("%03d", i))
		}
	}
	n := 0
	c.ascend(IntervalOf([]byte{0}, []byte{0}), func(e *Entry) bool {
		n++
		if e.Main != 1 {
			t.Errorf("%s has revision %d", e.Key, e.Main)
		}
		return true
	})
	if n != 500 || tr.Len() != 250 {
		t.Errorf("%d in the copy, %d in the tree", n, tr.Len())
	}
}

func cursorOf(trees ...*tree) *Cursor {
	c := &Cursor{At: math.MaxInt64}
	for _, t := range trees {
		c.addTree(t)
	}
	return c
}
