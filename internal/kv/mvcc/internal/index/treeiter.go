package index

// iterator is a position in a tree. The tree must not be modified while the iterator is in use.
type iterator struct {
	leaf    *leaf   // nil at the end
	pos     int     // in the leaf
	path    []step  // path from the root
	pathBuf [4]step // saves an allocation for all but the largest trees
}

// step is an inner node on an iterator's path, with the child that the path takes.
type step struct {
	*inner
	child int
}

func (s step) isLast() bool { return s.child == int(s.count) }

// seek moves to the first entry whose key is greater than or equal to key.
func (it *iterator) seek(t *tree, key string) {
	n := t.root
	it.path = it.pathBuf[:0]
	for n.inner != nil {
		i := n.inner.child(key)
		it.path = append(it.path, step{n.inner, i})
		n = n.inner.children[i]
	}
	it.leaf = n.leaf
	it.pos, _ = n.leaf.find(key)
	it.skipExhaustedLeaves()
}

// entry returns the current entry, or nil at the end of the tree.
func (it *iterator) entry() *Entry {
	if it.leaf == nil {
		return nil
	}
	return it.leaf.entries[it.pos]
}

// next advances to the next entry.
func (it *iterator) next() {
	it.pos++
	it.skipExhaustedLeaves()
}

// skipExhaustedLeaves advances to the next nonempty leaf if the iterator is past the end of the
// current one.
func (it *iterator) skipExhaustedLeaves() {
	for it.pos >= int(it.leaf.count) {
		// Go up to the nearest node that has a further child, and then down its left edge.
		for len(it.path) > 0 && it.path[len(it.path)-1].isLast() {
			it.path = it.path[:len(it.path)-1]
		}
		if len(it.path) == 0 {
			it.leaf = nil
			return
		}
		s := &it.path[len(it.path)-1]
		s.child++
		n := s.children[s.child]
		for n.inner != nil {
			it.path = append(it.path, step{n.inner, 0})
			n = n.inner.children[0]
		}
		it.leaf = n.leaf
		it.pos = 0
	}
}
