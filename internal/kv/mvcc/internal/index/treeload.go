package index

import "strings"

// load bulk-loads an empty tree from records that are sorted by key. prefix is the prefix that
// sortHead used for their heads.
func (t *tree) load(list []loadedRecord, prefix string) {
	t.size = len(list)
	leaves := (len(list) + bulkNodeKeys - 1) / bulkNodeKeys // rounded up
	level := make([]node, leaves)
	lowFences := make([]string, len(level)) // lower fence keys of the nodes in level
	for i := range level {
		level[i].leaf = &leaf{heads: heads{owner: t.owner}}
		if i > 0 {
			lowFences[i] = separatorOf(list[i*bulkNodeKeys-1].Entry, list[i*bulkNodeKeys].Entry)
		}
	}
	for i, n := range level {
		records := list[i*bulkNodeKeys : min((i+1)*bulkNodeKeys, len(list))]
		n.leaf.fill(records, prefix, lowFences[i], upperFence(lowFences, i))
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
		l.entries[i] = list[i].Entry
		l.include(list[i].Main)
	}
	l.skip = commonPrefixLen(low, high)
	// A cached head has eight bytes from the end of prefix, and the leaf needs four from offset.
	offset := int(l.skip) - len(prefix)
	hasPrefix := strings.HasPrefix(low, prefix) && strings.HasPrefix(high, prefix)
	isCached := hasPrefix && offset+headBytes <= longHeadBytes
	if !isCached {
		l.refit(low, high)
		return
	}
	for i := range list {
		fromOffset := list[i].head << (8 * offset)
		l.at[i] = uint32(fromOffset >> 32) // its first four bytes, as in headOf
	}
}

// parentLevel builds the parents of the nodes in level, and returns them with their lower fence
// keys.
func (t *tree) parentLevel(level []node, lowFences []string) (parents []node, fences []string) {
	for i := 0; i < len(level); i += bulkNodeKeys {
		children := level[i:min(i+bulkNodeKeys, len(level))]
		in := &inner{heads: heads{owner: t.owner, count: int32(len(children) - 1)}}
		copy(in.children[:], children)
		copy(in.separators[:], lowFences[i+1:i+len(children)])
		for j, n := range children {
			in.sizes[j] = n.total()
			in.include(n.heads().newest)
		}
		parents = append(parents, node{inner: in})
		fences = append(fences, lowFences[i])
	}
	for i, n := range parents {
		n.inner.refit(fences[i], upperFence(fences, i))
	}
	return parents, fences
}

// upperFence returns the upper fence key of node i of a level, or "" for the last node.
func upperFence(lowFences []string, i int) string {
	if i+1 < len(lowFences) {
		return lowFences[i+1]
	}
	return ""
}
