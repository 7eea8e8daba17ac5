package mvcc

import "strings"

// back steps back b.Back children from the child that contains b.From. It returns the start key of
// the child that it reached, and whether earlier children may exist.
func (w *walker) back(b ListRequest) (from string, more bool) {
	from = b.From
	if !strings.HasPrefix(from, b.Prefix) {
		return b.first(), false
	}
	from = b.childOf(from)
	for range b.Back {
		e := w.before(from)
		if e == nil {
			return from, false
		}
		from = b.childOf(e.key)
		if w.exhausted {
			return from, true
		}
	}
	return from, w.before(from) != nil
}

// childOf returns the start key of the child that contains key.
func (b ListRequest) childOf(key string) string {
	name, _, isGroup := strings.Cut(key[len(b.Prefix):], b.Delimiter)
	if !isGroup {
		return key
	}
	return b.Prefix + name + b.Delimiter
}

// before returns the last entry before key that existed at the walker's revision, or nil. If the
// skip budget runs out, it returns the entry at which it stopped, which did not exist then.
func (w *walker) before(key string) *entry {
	for {
		e := w.keys.before(key)
		if e == nil || !strings.HasPrefix(e.key, w.prefix) {
			return nil
		}
		if e.existedAt(w.keys.at) {
			return e
		}
		if w.exhausted = w.skipBudget == 0; w.exhausted {
			return e
		}
		w.skipBudget--
		key = e.key
	}
}

// before returns the last entry whose key sorts before key, or nil.
func (t *tree) before(key string) *entry {
	i := t.rank(key) - 1
	if i < 0 {
		return nil
	}
	n := t.root
	for n.inner != nil {
		child := 0
		for ; i >= n.inner.sizes[child]; child++ {
			i -= n.inner.sizes[child]
		}
		n = n.inner.children[child]
	}
	return n.leaf.entries[i]
}
