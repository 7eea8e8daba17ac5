package index

// ascend calls visit for the entries in iv, in order, until it returns false.
func (t *tree) ascend(iv Interval, visit func(*Entry) bool) { t.ascendChanged(iv, 0, visit) }

// ascendChanged is like ascend, but skips the subtrees that have no change from a revision onward.
func (t *tree) ascendChanged(iv Interval, from int64, visit func(*Entry) bool) {
	if !iv.Single {
		t.root.ascendChanged(iv, from, visit)
		return
	}
	if e := t.get(iv.Start); e != nil {
		visit(e)
	}
}

// ascendChanged returns false if visit did. A node can only search for a key within its fence keys,
// so a bound of iv is passed only to the child that contains it.
func (n node) ascendChanged(iv Interval, from int64, visit func(*Entry) bool) bool {
	if n.heads().newest < from {
		return true
	}
	// In a leaf, last is the end of the entries. In an inner node, it is the last child.
	first, last := 0, int(n.heads().count)
	if iv.Start != "" {
		first = n.position(iv.Start)
	}
	if !iv.Unbounded {
		last = n.position(iv.End)
	}
	if n.leaf != nil {
		for i := first; i < last; i++ {
			if !visit(n.leaf.entries[i]) {
				return false
			}
		}
		return true
	}
	for i := first; i <= last; i++ {
		part := Interval{Start: iv.Start, End: iv.End, Unbounded: iv.Unbounded || i < last}
		if !n.inner.children[i].ascendChanged(part, from, visit) {
			return false
		}
		iv.Start = "" // the other children are entirely after it
	}
	return true
}

// position returns the position of the entry or the child that has or would have key.
func (n node) position(key string) int {
	if n.inner != nil {
		return n.inner.child(key)
	}
	i, _ := n.leaf.find(key)
	return i
}

// count returns the number of keys in iv.
func (t *tree) count(iv Interval) int {
	if iv.Single {
		if t.get(iv.Start) == nil {
			return 0
		}
		return 1
	}
	high := t.Len()
	if !iv.Unbounded {
		high = t.rank(iv.End)
	}
	// The end of a range may precede its start.
	return max(0, high-t.rank(iv.Start))
}

// before returns the last entry whose key sorts before key, or nil.
func (t *tree) before(key string) *Entry {
	i := t.rank(key) - 1 // the position of the result within the subtree n
	if i < 0 {
		return nil
	}
	n := t.root
	for n.inner != nil {
		child := 0
		for i >= n.inner.sizes[child] {
			i -= n.inner.sizes[child]
			child++
		}
		n = n.inner.children[child]
	}
	return n.leaf.entries[i]
}
