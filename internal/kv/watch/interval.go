package watch

import "hash/maphash"

// interval is the key range [start, end). If unbounded is set, it has no upper bound.
type interval struct {
	start, end string
	unbounded  bool
}

func (iv interval) less(o interval) bool {
	switch {
	case iv.start != o.start:
		return iv.start < o.start
	case iv.unbounded != o.unbounded:
		return o.unbounded
	default:
		return iv.end < o.end
	}
}

// below reports whether all keys of iv sort before key.
func (iv interval) below(key []byte) bool { return !iv.unbounded && iv.end <= string(key) }

func (iv interval) contains(key []byte) bool { return iv.start <= string(key) && !iv.below(key) }

// keys returns the range in the form of a Spec.
func (iv interval) keys() (key, end []byte) {
	if iv.unbounded {
		return []byte(iv.start), []byte{0}
	}
	return []byte(iv.start), []byte(iv.end)
}

// intervals is an interval tree that finds the range watchers of a key. It is a treap ordered by
// interval (Seidel and Aragon, "Randomized Search Trees"), in which each node records the greatest
// end in its subtree (Cormen et al., section 17.3). Priorities are hashes of the intervals, so the
// shape of a tree does not depend on the order of operations.
//
// A B-tree of range boundaries would store a watcher of all keys in every segment.
type intervals struct {
	root *node
	seed maphash.Seed
}

type node struct {
	interval
	watchers    group
	priority    uint64
	left, right *node
	// furthest is the interval with the greatest end in this subtree.
	furthest interval
}

func (n *node) refresh() {
	n.furthest = n.interval
	for _, child := range []*node{n.left, n.right} {
		if child != nil && endsBefore(n.furthest, child.furthest) {
			n.furthest = child.furthest
		}
	}
}

func endsBefore(a, b interval) bool {
	if a.unbounded || b.unbounded {
		return !a.unbounded
	}
	return a.end < b.end
}

func (t *intervals) add(w *watcher) {
	if t.root == nil {
		t.seed = maphash.MakeSeed()
	}
	t.root = t.insert(t.root, w)
}

func (t *intervals) insert(n *node, w *watcher) *node {
	switch {
	case n == nil:
		n = &node{interval: w.interval, priority: maphash.Comparable(t.seed, w.interval)}
		n.watchers.add(w)
	case n.interval == w.interval:
		n.watchers.add(w)
		return n
	case w.interval.less(n.interval):
		n.left = t.insert(n.left, w)
		if n.left.priority > n.priority {
			return n.rotateRight()
		}
	default:
		n.right = t.insert(n.right, w)
		if n.right.priority > n.priority {
			return n.rotateLeft()
		}
	}
	n.refresh()
	return n
}

func (n *node) rotateRight() *node {
	up := n.left
	n.left, up.right = up.right, n
	n.refresh()
	up.refresh()
	return up
}

func (n *node) rotateLeft() *node {
	up := n.right
	n.right, up.left = up.left, n
	n.refresh()
	up.refresh()
	return up
}

func (t *intervals) remove(w *watcher) { t.root = remove(t.root, w) }

func remove(n *node, w *watcher) *node {
	switch {
	case n == nil:
		return nil
	case n.interval == w.interval:
		if n.watchers.remove(w); len(n.watchers) > 0 {
			return n
		}
		return join(n.left, n.right)
	case w.interval.less(n.interval):
		n.left = remove(n.left, w)
	default:
		n.right = remove(n.right, w)
	}
	n.refresh()
	return n
}

// join merges two trees. All intervals in a must sort before those in b.
func join(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = join(a.right, b)
		a.refresh()
		return a
	default:
		b.left = join(a, b.left)
		b.refresh()
		return b
	}
}

// visit calls f for each watcher whose interval contains key.
func (t *intervals) visit(key []byte, f func(*watcher)) { t.root.visit(key, f) }

func (n *node) visit(key []byte, f func(*watcher)) {
	if n == nil || n.furthest.below(key) {
		return
	}
	n.left.visit(key, f)
	if string(key) < n.start {
		return // the right subtree also starts after key
	}
	if n.contains(key) {
		for _, w := range n.watchers {
			f(w)
		}
	}
	n.right.visit(key, f)
}

// group holds the watchers of one key or range, in a deterministic order.
type group []*watcher

func (g *group) add(w *watcher) {
	w.slot = uint32(len(*g))
	*g = append(*g, w)
}

func (g *group) remove(w *watcher) {
	last := len(*g) - 1
	moved := (*g)[last]
	(*g)[w.slot], moved.slot = moved, w.slot
	(*g)[last] = nil
	*g = (*g)[:last]
}
