package index

// own replaces *n with a copy, unless t already owns the node.
func (t *tree) own(n *node) {
	switch {
	case n.leaf != nil && n.leaf.owner != t.owner:
		l := *n.leaf
		l.owner = t.owner
		n.leaf = &l
	case n.inner != nil && n.inner.owner != t.owner:
		in := *n.inner
		in.owner = t.owner
		n.inner = &in
	}
}

// set inserts e. If an entry with the same key exists, set replaces and returns it.
func (t *tree) set(e *Entry) (old *Entry) {
	old, right, separator := t.insert(&t.root, e, "", "")
	if old == nil {
		t.size++
	}
	if right != (node{}) { // the root was split, so the tree grows by one level
		root := &inner{heads: heads{owner: t.owner, newest: right.heads().newest}}
		root.children[0] = t.root
		root.add(0, right, separator)
		t.root = node{inner: root}
	}
	return old
}

// insert implements set for the subtree n, whose fence keys are low and high. If n is split, right
// is the new right sibling, which starts at separator.
func (t *tree) insert(
	n *node, e *Entry, low, high string,
) (old *Entry, right node, separator string) {
	t.own(n)
	n.heads().include(e.Main)
	if l := n.leaf; l != nil {
		i, found := l.find(e.Key)
		if found {
			old = l.entries[i]
			l.entries[i] = e
			return old, node{}, ""
		}
		if l.count < maxNodeKeys {
			l.add(i, e)
			return nil, node{}, ""
		}
		right.leaf, separator = l.split(splitAt(i), low, high)
		// The position does not decide the side: a key between the halves may be on either.
		if e.Key < separator {
			l.add(i, e)
		} else {
			right.leaf.add(i-int(l.count), e)
		}
		return nil, right, separator
	}
	in := n.inner
	i := in.child(e.Key)
	below, above := in.fences(i, low, high)
	old, newChild, childSeparator := t.insert(&in.children[i], e, below, above)
	if old == nil {
		in.sizes[i]++
	}
	if newChild == (node{}) {
		return old, node{}, ""
	}
	if in.count < maxNodeKeys {
		in.add(i, newChild, childSeparator)
		return nil, node{}, ""
	}
	right.inner, separator = in.split(splitAt(i), low, high)
	leftChildren := int(in.count) + 1
	if i < leftChildren {
		in.add(i, newChild, childSeparator)
	} else {
		right.inner.add(i-leftChildren, newChild, childSeparator)
	}
	return nil, right, separator
}

// splitAt returns the number of keys that stay in the left node when an insertion at pos splits a
// full node. An insertion at either end suggests sequential keys, so the node at the other end is
// left nearly full, because it will receive no more.
func splitAt(pos int) int {
	switch pos {
	case 0:
		return maxNodeKeys - bulkNodeKeys
	case maxNodeKeys:
		return bulkNodeKeys
	}
	return maxNodeKeys / 2
}

// add inserts e at position i of a leaf that is not full.
func (l *leaf) add(i int, e *Entry) {
	n := int(l.count)
	copy(l.at[i+1:n+1], l.at[i:n])
	copy(l.entries[i+1:n+1], l.entries[i:n])
	l.at[i] = headOf(e.Key, l.skip)
	l.entries[i] = e
	l.count++
}

// split splits a leaf at the given position. It returns a new leaf with the entries from that
// position onward, and the separator between the two leaves.
func (l *leaf) split(at int, low, high string) (*leaf, string) {
	separator := separatorOf(l.entries[at-1], l.entries[at])
	r := &leaf{heads: heads{owner: l.owner, newest: l.newest, count: l.count - int32(at)}}
	copy(r.entries[:], l.entries[at:l.count])
	clear(l.entries[at:l.count])
	l.count = int32(at)
	l.refit(low, separator)
	r.refit(separator, high)
	return r, separator
}

// separatorOf returns the shortest key that separates two adjacent entries.
func separatorOf(a, b *Entry) string { return b.Key[:commonPrefixLen(a.Key, b.Key)+1] }

// refit recomputes a leaf's common prefix length and key heads (see tree) for the key range [low,
// high).
func (l *leaf) refit(low, high string) {
	l.skip = commonPrefixLen(low, high)
	for i, e := range l.entries[:l.count] {
		l.at[i] = headOf(e.Key, l.skip)
	}
}

// add inserts child and its separator after child i, and recomputes the sizes of both children.
func (in *inner) add(i int, child node, separator string) {
	n := int(in.count)
	copy(in.at[i+1:n+1], in.at[i:n])
	copy(in.separators[i+1:n+1], in.separators[i:n])
	copy(in.children[i+2:n+2], in.children[i+1:n+1])
	copy(in.sizes[i+2:n+2], in.sizes[i+1:n+1])
	in.at[i] = headOf(separator, in.skip)
	in.separators[i] = separator
	in.children[i+1] = child
	in.sizes[i] = in.children[i].total()
	in.sizes[i+1] = child.total()
	in.count++
}

// split splits an inner node at the given position. It returns a new node with the separators after
// that position, and the separator at that position.
func (in *inner) split(at int, low, high string) (*inner, string) {
	n := int(in.count)
	separator := in.separators[at]
	r := &inner{heads: heads{owner: in.owner, newest: in.newest, count: int32(n - at - 1)}}
	copy(r.separators[:], in.separators[at+1:n])
	copy(r.children[:], in.children[at+1:n+1])
	copy(r.sizes[:], in.sizes[at+1:n+1])
	clear(in.separators[at:n])
	clear(in.children[at+1 : n+1])
	clear(in.sizes[at+1 : n+1])
	in.count = int32(at)
	in.refit(low, separator)
	r.refit(separator, high)
	return r, separator
}

// refit is like leaf.refit.
func (in *inner) refit(low, high string) {
	in.skip = commonPrefixLen(low, high)
	for i, s := range in.separators[:in.count] {
		in.at[i] = headOf(s, in.skip)
	}
}

// total returns the number of entries in the subtree.
func (n node) total() int {
	if n.leaf != nil {
		return int(n.leaf.count)
	}
	sum := 0
	for _, size := range n.inner.sizes[:n.inner.count+1] {
		sum += size
	}
	return sum
}

// remove deletes and returns the entry for key, or returns nil if there is none.
func (t *tree) remove(key string) *Entry {
	old := t.removeBelow(&t.root, key, "", "")
	if old != nil {
		t.size--
	}
	for t.root.inner != nil && t.root.inner.count == 0 {
		t.root = t.root.inner.children[0] // a root with one child only costs a level
	}
	return old
}

// removeBelow implements remove for the subtree n, whose fence keys are low and high.
func (t *tree) removeBelow(n *node, key, low, high string) *Entry {
	t.own(n)
	if l := n.leaf; l != nil {
		i, found := l.find(key)
		if !found {
			return nil
		}
		old := l.entries[i]
		last := int(l.count) - 1
		copy(l.at[i:last], l.at[i+1:last+1])
		copy(l.entries[i:last], l.entries[i+1:last+1])
		l.entries[last] = nil
		l.count--
		return old
	}
	in := n.inner
	i := in.child(key)
	below, above := in.fences(i, low, high)
	old := t.removeBelow(&in.children[i], key, below, above)
	if old == nil {
		return nil
	}
	in.sizes[i]--
	if in.children[i].width() < minNodeKeys && in.count > 0 {
		t.merge(in, in.smallerPair(i), low, high)
	}
	return old
}

// smallerPair pairs child i with its smaller neighbor, and returns the position of the left one.
func (in *inner) smallerPair(i int) int {
	switch {
	case i == 0:
		return i
	case i == int(in.count) || in.children[i-1].width() < in.children[i+1].width():
		return i - 1
	}
	return i
}

// width returns the number of entries in a leaf, or the number of children of an inner node.
func (n node) width() int {
	if n.leaf != nil {
		return int(n.leaf.count)
	}
	return int(n.inner.count) + 1
}

// merge merges children i and i+1 of an inner node if they are small enough, or if one of them is
// almost empty and they fit in one node.
func (t *tree) merge(in *inner, i int, low, high string) {
	a, b := in.children[i].width(), in.children[i+1].width()
	// A nearly full result would be split again by the next few insertions.
	leavesSpace := a+b <= maxMergedKeys
	absorbsRemnant := min(a, b) <= 1 && a+b <= maxNodeKeys
	if !leavesSpace && !absorbsRemnant {
		return
	}
	t.own(&in.children[i]) // the right child is only read
	in.children[i].heads().include(in.children[i+1].heads().newest)
	low, _ = in.fences(i, low, high)
	_, high = in.fences(i+1, low, high)
	left, right := in.children[i], in.children[i+1]
	if left.leaf != nil {
		left.leaf.absorb(right.leaf, low, high)
	} else {
		left.inner.absorb(right.inner, in.separators[i], low, high)
	}
	in.removeMerged(i)
}

// absorb appends the entries of the right sibling. low and high are the fence keys of the result.
func (l *leaf) absorb(right *leaf, low, high string) {
	copy(l.entries[l.count:], right.entries[:right.count])
	l.count += right.count
	l.refit(low, high)
}

// absorb is like leaf.absorb. The separator between the two nodes moves down from their parent.
func (in *inner) absorb(right *inner, separator, low, high string) {
	in.separators[in.count] = separator
	copy(in.separators[in.count+1:], right.separators[:right.count])
	copy(in.children[in.count+1:], right.children[:right.count+1])
	copy(in.sizes[in.count+1:], right.sizes[:right.count+1])
	in.count += right.count + 1
	in.refit(low, high)
}

// removeMerged removes child i+1 and its separator, after child i has absorbed it.
func (in *inner) removeMerged(i int) {
	n := int(in.count)
	in.sizes[i] += in.sizes[i+1]
	copy(in.at[i:], in.at[i+1:n])
	copy(in.separators[i:], in.separators[i+1:n])
	copy(in.children[i+1:], in.children[i+2:n+1])
	copy(in.sizes[i+1:], in.sizes[i+2:n+1])
	in.separators[n-1] = ""
	in.children[n] = node{}
	in.sizes[n] = 0
	in.count--
}
