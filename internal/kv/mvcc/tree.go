package mvcc

import "strings"

// tree is a copy-on-write B+ tree of entries, ordered by key. Reading a key usually causes a CPU
// cache miss, so each node stores a contiguous array with four bytes of each key, called its head,
// and a search rarely reads the keys themselves. Because keys often share long prefixes, the head
// is taken from after the prefix that all keys in the node's range share. Only the outermost nodes,
// which lack a fence key on one side, have no such prefix. See Graefe, "Modern B-Tree Techniques"
// (2011), on poor man's normalized keys and prefix truncation with fence keys.
//
//	inner      | "m" | "t" |        the second child holds the keys in ["m", "t")
//	          /      |      \
//	leaf   a..l     m..s    t..z    the fence keys of the second leaf are "m" and "t"
//
// A tree is not safe for concurrent use, but a copy may be read while the original is modified.
type tree struct {
	root  node
	size  int
	owner *owner
}

// owner identifies the tree that may modify a node in place. Any other tree must copy the node
// first.
type owner struct{ _ byte }

const (
	// maxNodeKeys is the maximum number of entries in a leaf, and of separators in an inner node.
	// It makes a leaf 760 bytes, which fits Go's 768-byte size class.
	maxNodeKeys = 61
	// bulkNodeKeys is the number of keys per node after a bulk load. It leaves space for a few
	// insertions.
	bulkNodeKeys = maxNodeKeys * 7 / 8
	// A node with fewer than minNodeKeys keys is merged with a sibling if the two have at most
	// maxMergedKeys together.
	minNodeKeys   = maxNodeKeys / 4
	maxMergedKeys = maxNodeKeys * 3 / 4
)

// node is a leaf or an inner node. Exactly one field is set.
type node struct {
	leaf  *leaf
	inner *inner
}

// heads is the search data that leaves and inner nodes have in common.
type heads struct {
	owner *owner
	// newest is at least the highest revision of the entries in the subtree.
	newest int64
	count  int32
	// skip is the length of the prefix shared by all keys between the node's fence keys. The heads
	// start after it.
	skip int32
	at   [maxNodeKeys]uint32 // in key order; ties are resolved by comparing the full keys
}

func (n node) heads() *heads {
	if n.leaf != nil {
		return &n.leaf.heads
	}
	return &n.inner.heads
}

func (h *heads) include(revision int64) { h.newest = max(h.newest, revision) }

type leaf struct {
	heads
	entries [maxNodeKeys]*entry
}

// inner is an inner node. It has one more child than separators: child i holds the keys in
// [separators[i-1], separators[i]).
type inner struct {
	heads
	separators [maxNodeKeys]string
	children   [maxNodeKeys + 1]node
	sizes      [maxNodeKeys + 1]int // number of entries in each subtree
}

func newTree() *tree {
	o := new(owner)
	return &tree{owner: o, root: node{leaf: &leaf{heads: heads{owner: o}}}}
}

// copy returns a copy-on-write copy of the tree. Changes to one are not visible in the other.
func (t *tree) copy() *tree {
	c := *t
	t.owner, c.owner = new(owner), new(owner)
	return &c
}

// Len returns the number of entries.
func (t *tree) Len() int { return t.size }

// headOf returns the four bytes of key at offset skip, padded with zeros. A lower key therefore
// never has a higher head.
func headOf(key string, skip int32) uint32 { return uint32(longHeadOf(key, skip) >> 32) }

// longHeadOf is like headOf, but returns eight bytes.
func longHeadOf(key string, skip int32) uint64 {
	k := key[skip:]
	if len(k) >= 8 {
		return uint64(k[0])<<56 | uint64(k[1])<<48 | uint64(k[2])<<40 | uint64(k[3])<<32 |
			uint64(k[4])<<24 | uint64(k[5])<<16 | uint64(k[6])<<8 | uint64(k[7])
	}
	head := uint64(0)
	for i := range len(k) {
		head |= uint64(k[i]) << (56 - 8*i)
	}
	return head
}

// commonPrefixLen returns the length of the common prefix of two keys.
func commonPrefixLen(a, b string) int32 {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return int32(n)
}

// equal returns the range [first, end) of positions in the node whose head (four bytes of the key;
// see tree) equals the given one.
func (h *heads) equal(head uint32) (first, end int) {
	for n := int(h.count); n > 0; {
		half := (n + 1) / 2
		if h.at[first+half-1] < head {
			first += half
		}
		n -= half
	}
	for end = first; end < int(h.count) && h.at[end] == head; end++ {
	}
	return first, end
}

// find returns the position of key, or the position at which it would be inserted.
func (l *leaf) find(key string) (pos int, found bool) {
	pos, end := l.equal(headOf(key, l.skip))
	for pos < end {
		mid := (pos + end) / 2
		switch c := strings.Compare(l.entries[mid].key, key); {
		case c == 0:
			return mid, true
		case c < 0:
			pos = mid + 1
		default:
			end = mid
		}
	}
	return pos, false
}

// child returns the position of the child whose range contains key.
func (in *inner) child(key string) int {
	pos, end := in.equal(headOf(key, in.skip))
	for pos < end {
		if mid := (pos + end) / 2; in.separators[mid] <= key {
			pos = mid + 1
		} else {
			end = mid
		}
	}
	return pos
}

// fences returns the key bounds [low, high) of child i, given the bounds of the inner node itself.
// A missing bound is "", which shares no prefix with any key.
func (in *inner) fences(i int, low, high string) (string, string) {
	if i > 0 {
		low = in.separators[i-1]
	}
	if i < int(in.count) {
		high = in.separators[i]
	}
	return low, high
}

// get returns the entry for key, or nil.
func (t *tree) get(key string) *entry {
	n := t.root
	for n.inner != nil {
		n = n.inner.children[n.inner.child(key)]
	}
	if i, found := n.leaf.find(key); found {
		return n.leaf.entries[i]
	}
	return nil
}

// rank returns the number of keys that sort before key.
func (t *tree) rank(key string) int {
	below, n := 0, t.root
	for n.inner != nil {
		i := n.inner.child(key)
		for _, size := range n.inner.sizes[:i] {
			below += size
		}
		n = n.inner.children[i]
	}
	i, _ := n.leaf.find(key)
	return below + i
}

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
func (t *tree) set(e *entry) (old *entry) {
	old, right, separator := t.insert(&t.root, e, "", "")
	if old == nil {
		t.size++
	}
	if right != (node{}) {
		root := &inner{heads: heads{owner: t.owner, newest: right.heads().newest}}
		root.children[0], root.sizes[0] = t.root, t.root.total()
		root.add(0, right, separator)
		t.root = node{inner: root}
	}
	return old
}

// insert implements set for the subtree n, whose fence keys are low and high. If n is split, right
// is the new right sibling, which starts at separator.
func (t *tree) insert(
	n *node, e *entry, low, high string,
) (old *entry, right node, separator string) {
	t.own(n)
	n.heads().include(e.main)
	if l := n.leaf; l != nil {
		i, found := l.find(e.key)
		if found {
			old, l.entries[i] = l.entries[i], e
			return old, node{}, ""
		}
		if l.count == maxNodeKeys {
			r, separator := l.split(splitAt(i), low, high)
			if e.key >= separator {
				l, i = r, i-int(l.count)
			}
			l.add(i, e)
			return nil, node{leaf: r}, separator
		}
		l.add(i, e)
		return nil, node{}, ""
	}
	in := n.inner
	i := in.child(e.key)
	below, above := in.fences(i, low, high)
	old, second, from := t.insert(&in.children[i], e, below, above)
	if old == nil {
		in.sizes[i]++
	}
	if second == (node{}) {
		return old, node{}, ""
	}
	if in.count == maxNodeKeys {
		r, separator := in.split(splitAt(i), low, high)
		if i > int(in.count) {
			i -= int(in.count) + 1
			r.add(i, second, from)
		} else {
			in.add(i, second, from)
		}
		return nil, node{inner: r}, separator
	}
	in.add(i, second, from)
	return nil, node{}, ""
}

// splitAt returns the number of keys that stay in the left node when an insertion at pos splits a
// full node. An insertion at either end suggests sequential keys, so the other node is left nearly
// full, because it will receive no more.
func splitAt(pos int) int {
	switch pos {
	case 0:
		return maxNodeKeys - bulkNodeKeys
	case maxNodeKeys:
		return bulkNodeKeys
	}
	return maxNodeKeys / 2
}

func (l *leaf) add(i int, e *entry) {
	n := int(l.count)
	copy(l.at[i+1:n+1], l.at[i:n])
	copy(l.entries[i+1:n+1], l.entries[i:n])
	l.at[i], l.entries[i] = headOf(e.key, l.skip), e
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
func separatorOf(a, b *entry) string { return b.key[:commonPrefixLen(a.key, b.key)+1] }

// refit recomputes a leaf's common prefix length and key heads (see tree) for the key range [low,
// high).
func (l *leaf) refit(low, high string) {
	l.skip = commonPrefixLen(low, high)
	for i, e := range l.entries[:l.count] {
		l.at[i] = headOf(e.key, l.skip)
	}
}

// add inserts child and its separator after child i, and recomputes the sizes of both children.
func (in *inner) add(i int, child node, separator string) {
	n := int(in.count)
	copy(in.at[i+1:n+1], in.at[i:n])
	copy(in.separators[i+1:n+1], in.separators[i:n])
	copy(in.children[i+2:n+2], in.children[i+1:n+1])
	copy(in.sizes[i+2:n+2], in.sizes[i+1:n+1])
	in.at[i], in.separators[i], in.children[i+1] = headOf(separator, in.skip), separator, child
	in.sizes[i], in.sizes[i+1] = in.children[i].total(), child.total()
	in.count++
}

// split splits an inner node at the given position. It returns a new node with the separators after
// that position, and the separator at that position.
func (in *inner) split(at int, low, high string) (*inner, string) {
	n, separator := int(in.count), in.separators[at]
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
func (t *tree) remove(key string) *entry {
	old := t.removeBelow(&t.root, key, "", "")
	if old != nil {
		t.size--
	}
	for t.root.inner != nil && t.root.inner.count == 0 {
		t.root = t.root.inner.children[0]
	}
	return old
}

func (t *tree) removeBelow(n *node, key, low, high string) *entry {
	t.own(n)
	if l := n.leaf; l != nil {
		i, found := l.find(key)
		if !found {
			return nil
		}
		old, last := l.entries[i], int(l.count)-1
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
	if in.children[i].width() < minNodeKeys {
		if i == int(in.count) || i > 0 && in.children[i-1].width() < in.children[i+1].width() {
			i--
		}
		if i >= 0 {
			t.merge(in, i, low, high)
		}
	}
	return old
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
	if a+b > maxMergedKeys && (min(a, b) > 1 || a+b > maxNodeKeys) {
		return
	}
	t.own(&in.children[i])
	in.children[i].heads().include(in.children[i+1].heads().newest)
	low, _ = in.fences(i, low, high)
	_, high = in.fences(i+1, low, high)
	if l := in.children[i].leaf; l != nil {
		r := in.children[i+1].leaf
		copy(l.entries[l.count:], r.entries[:r.count])
		l.count += r.count
		l.refit(low, high)
	} else {
		l, r := in.children[i].inner, in.children[i+1].inner
		l.separators[l.count] = in.separators[i]
		copy(l.separators[l.count+1:], r.separators[:r.count])
		copy(l.children[l.count+1:], r.children[:r.count+1])
		copy(l.sizes[l.count+1:], r.sizes[:r.count+1])
		l.count += r.count + 1
		l.refit(low, high)
	}
	n := int(in.count)
	in.sizes[i] += in.sizes[i+1]
	copy(in.at[i:], in.at[i+1:n])
	copy(in.separators[i:], in.separators[i+1:n])
	copy(in.children[i+1:], in.children[i+2:n+1])
	copy(in.sizes[i+1:], in.sizes[i+2:n+1])
	in.separators[n-1], in.children[n], in.sizes[n] = "", node{}, 0
	in.count--
}

// load bulk-loads an empty tree from records that are sorted by key. prefix is the prefix that
// sortHead used for their heads.
func (t *tree) load(list []loadedRecord, prefix string) {
	t.size = len(list)
	level := make([]node, (len(list)+bulkNodeKeys-1)/bulkNodeKeys)
	lowFences := make([]string, len(level)) // lower fence keys of the nodes in level
	for i := range level {
		level[i].leaf = &leaf{heads: heads{owner: t.owner}}
		if i > 0 {
			lowFences[i] = separatorOf(list[i*bulkNodeKeys-1].entry, list[i*bulkNodeKeys].entry)
		}
	}
	for i, n := range level {
		n.leaf.fill(list[i*bulkNodeKeys:min((i+1)*bulkNodeKeys, len(list))], prefix, lowFences[i],
			upperFence(lowFences, i))
	}
	for len(level) > 1 {
		level, lowFences = t.parentLevel(level, lowFences)
	}
	if len(level) > 0 {
		t.root = level[0]
	}
}

// fill populates a leaf from list. Where possible, it derives each head (the four key bytes after
// the node's common prefix) from the one cached in list, because reading the keys is expensive.
func (l *leaf) fill(list []loadedRecord, prefix, low, high string) {
	l.count = int32(len(list))
	for i := range list {
		l.entries[i] = list[i].entry
		l.include(list[i].main)
	}
	l.skip = commonPrefixLen(low, high)
	offset := int(l.skip) - len(prefix)
	if !strings.HasPrefix(low, prefix) || !strings.HasPrefix(high, prefix) || offset > 4 {
		l.refit(low, high)
		return
	}
	for i := range list {
		l.at[i] = uint32(list[i].head << (8 * offset) >> 32)
	}
}

// parentLevel builds the parents of the nodes in level, and returns them with their lower fence
// keys.
func (t *tree) parentLevel(level []node, lowFences []string) (nodes []node, from []string) {
	for i := 0; i < len(level); i += bulkNodeKeys {
		children := level[i:min(i+bulkNodeKeys, len(level))]
		in := &inner{heads: heads{owner: t.owner, count: int32(len(children) - 1)}}
		copy(in.children[:], children)
		copy(in.separators[:], lowFences[i+1:i+len(children)])
		for j, n := range children {
			in.sizes[j] = n.total()
			in.include(n.heads().newest)
		}
		nodes, from = append(nodes, node{inner: in}), append(from, lowFences[i])
	}
	for i, n := range nodes {
		n.inner.refit(from[i], upperFence(from, i))
	}
	return nodes, from
}

// upperFence returns the upper fence key of node i of a level.
func upperFence(lowFences []string, i int) string {
	if i+1 < len(lowFences) {
		return lowFences[i+1]
	}
	return ""
}

// iterator is a position in a tree. The tree must not be modified while the iterator is in use.
type iterator struct {
	leaf    *leaf
	pos     int
	path    []step // path from the root
	pathBuf [4]step
}

// step is an inner node on an iterator's path, with the child that the path takes.
type step struct {
	*inner
	child int
}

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
func (it *iterator) entry() *entry {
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
		for len(it.path) > 0 &&
			it.path[len(it.path)-1].child == int(it.path[len(it.path)-1].count) {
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
		it.leaf, it.pos = n.leaf, 0
	}
}
