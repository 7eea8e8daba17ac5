package index

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// Check verifies the invariants of a layer and its trees. It visits every entry, so callers run it
// only if assert.Enabled.
func (l *Layer) Check() error {
	for _, t := range []*tree{l.live, l.dead, l.replaced} {
		entries, err := t.root.verify("", "")
		if err != nil {
			return err
		}
		if entries != t.size {
			return assert.Failed("a tree of size %d has %d entries", t.size, entries)
		}
	}
	var err error
	var keyBytes int64
	var replaced int
	visit := func(e *Entry) bool {
		keyBytes += int64(len(e.Key))
		if l.replaced.get(e.Key) != nil {
			replaced++
		}
		err = cmp.Or(err, l.checkEntry(e))
		return err == nil
	}
	l.live.ascend(Interval{Unbounded: true}, visit)
	l.dead.ascend(Interval{Unbounded: true}, visit)
	switch {
	case err != nil:
		return err
	case keyBytes != l.KeyBytes:
		return assert.Failed("the keys of a layer have %d bytes, not %d", l.KeyBytes, keyBytes)
	case replaced != l.replaced.Len():
		// Each key that is only in the replaced tree would lower the count of its ranges by one.
		return assert.Failed("a layer has all %d replaced keys, not %d", l.replaced.Len(), replaced)
	}
	return nil
}

// checkEntry verifies that the key of e is not in both trees, and that its revisions ascend.
func (l *Layer) checkEntry(e *Entry) error {
	other := l.dead
	if e.Dead() {
		other = l.live
	}
	if other.get(e.Key) != nil {
		return assert.Failed("key %q either exists or is deleted", e.Key)
	}
	later := e.Revision()
	for _, r := range slices.Backward(e.Older()) {
		earlier := record.Revision{Main: r.Main, Sub: r.Sub}
		if !earlier.Less(later) {
			return assert.Failed("revision %+v of key %q precedes %+v", earlier, e.Key, later)
		}
		later = earlier
	}
	return nil
}

// verify checks what a search relies on in the subtree whose fence keys are low and high, and
// returns its number of entries.
func (n node) verify(low, high string) (entries int, err error) {
	if n.leaf != nil {
		return int(n.leaf.count), n.leaf.verify(low, high)
	}
	return n.inner.verify(low, high)
}

func (l *leaf) verify(low, high string) error {
	for i, e := range l.entries[:l.count] {
		if i > 0 && l.entries[i-1].Key >= e.Key {
			return assert.Failed("key %q of a leaf precedes %q", l.entries[i-1].Key, e.Key)
		}
		if err := l.verifyKey(i, e.Key, low, high); err != nil {
			return err
		}
		if e.Main > l.newest {
			return assert.Failed("revision %d of key %q is at most its leaf's newest, %d",
				e.Main, e.Key, l.newest)
		}
	}
	return nil
}

func (in *inner) verify(low, high string) (entries int, err error) {
	for i, separator := range in.separators[:in.count] {
		if err := in.verifyKey(i, separator, low, high); err != nil {
			return 0, err
		}
	}
	for i, child := range in.children[:in.count+1] {
		childLow, childHigh := in.fences(i, low, high)
		size, err := child.verify(childLow, childHigh)
		if err != nil {
			return 0, err
		}
		if size != in.sizes[i] {
			return 0, assert.Failed("the subtree from %q has its recorded size %d, not %d",
				childLow, in.sizes[i], size)
		}
		if newest := child.heads().newest; newest > in.newest {
			return 0, assert.Failed("revision %d of subtree %q is at most its parent's, %d",
				newest, childLow, in.newest)
		}
		entries += size
	}
	return entries, nil
}

// verifyKey checks that key is between the node's fence keys, and has the head at position i.
func (h *heads) verifyKey(i int, key, low, high string) error {
	isInside := low <= key && (high == "" || key < high)
	if !isInside {
		return assert.Failed("key %q is between the fence keys %q and %q", key, low, high)
	}
	if shared := commonPrefixLen(low, high); h.skip > shared {
		return assert.Failed("the node from %q skips at most %d bytes, not %d", low, shared, h.skip)
	}
	if head := headOf(key, h.skip); h.at[i] != head {
		return assert.Failed("key %q has the head %#x, not %#x", key, head, h.at[i])
	}
	return nil
}
