package index

import "strings"

// tree is a copy-on-write B+ tree of entries, ordered by key. Reading a key usually causes a CPU
// cache miss, so each node stores a contiguous array with four bytes of each key, called its head,
// and a search rarely reads the keys themselves. Because keys often share long prefixes, the head
// is taken from after the prefix that all keys in the node's range share. That prefix may be
// empty, and always is in the outermost nodes, which lack a fence key on one side. See Graefe,
// "Modern B-Tree Techniques" (2011), on poor man's normalized keys and prefix truncation.
//
//	inner      | "m" | "t" |        the second child holds the keys in ["m", "t")
//	          /      |      \
//	leaf   a..l     m..s    t..z    the fence keys of the second leaf are "m" and "t"
//
// A tree is not safe for concurrent use, but a copy may be read while the original is modified.
type tree struct {
	root  node
	size  int // the number of entries
	owner *owner
}

// owner identifies the tree that may modify a node in place. Any other tree must copy the node
// first.
type owner struct{ _ byte } // pointers to empty structs need not differ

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
	// newest is at least the highest revision of the entries in the subtree. A search for recent
	// changes skips the subtrees in which it is too low.
	newest int64
	count  int32 // the number of entries in a leaf, or of separators in an inner node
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

// include records that the subtree has an entry with the given revision.
func (h *heads) include(revision int64) { h.newest = max(h.newest, revision) }

// leaf is a node with entries, in key order. Those from count onward are nil.
type leaf struct {
	heads
	entries [maxNodeKeys]*Entry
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
	// Neither tree owns the shared nodes any longer, so each copies a node before it changes it.
	t.owner = new(owner)
	c.owner = new(owner)
	return &c
}

// Len returns the number of entries.
func (t *tree) Len() int { return t.size }

// headBytes and longHeadBytes are the lengths of the results of headOf and longHeadOf.
const (
	headBytes     = 4
	longHeadBytes = 8
)

// headOf returns the four bytes of key at offset skip, padded with zeros. A lower key therefore
// never has a higher head.
func headOf(key string, skip int32) uint32 { return uint32(longHeadOf(key, skip) >> 32) }

// longHeadOf is like headOf, but returns eight bytes.
func longHeadOf(key string, skip int32) uint64 {
	k := key[skip:]
	if len(k) >= longHeadBytes {
		return uint64(k[0])<<56 | uint64(k[1])<<48 | uint64(k[2])<<40 | uint64(k[3])<<32 |
			uint64(k[4])<<24 | uint64(k[5])<<16 | uint64(k[6])<<8 | uint64(k[7])
	}
	head := uint64(0)
	for i := range len(k) {
		head |= uint64(k[i]) << (56 - 8*i) // big-endian, as above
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
	// This binary search counts the heads that are lower. Invariant: their number is in
	// [first, first+n].
	for n := int(h.count); n > 0; {
		half := (n + 1) / 2
		if h.at[first+half-1] < head {
			first += half
		}
		n -= half
	}
	end = first
	for end < int(h.count) && h.at[end] == head {
		end++
	}
	return first, end
}

// find returns the position of key, or the position at which it would be inserted.
func (l *leaf) find(key string) (pos int, found bool) {
	// Only the keys with the same head have to be read, and usually there is at most one.
	pos, end := l.equal(headOf(key, l.skip))
	for pos < end {
		mid := (pos + end) / 2
		switch c := strings.Compare(l.entries[mid].Key, key); {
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
		mid := (pos + end) / 2
		if in.separators[mid] <= key {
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
func (t *tree) get(key string) *Entry {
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
	below := 0
	n := t.root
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
