package mvcc

import (
	"cmp"
	"context"
	"strings"
)

// Listing an older revision has to visit keys one at a time. One call counts at most maxCountedKeys
// keys that existed at that revision, and skips at most maxSkippedKeys that did not.
const (
	maxCountedKeys = 1 << 18
	maxSkippedKeys = 1 << 18
)

// ListRequest requests the immediate children of a key prefix, like a directory listing.
type ListRequest struct {
	Prefix string
	// Delimiter separates the path segments of a key. It must not be empty.
	Delimiter string
	// After is the name of the child after which to continue, or "" to start at the beginning.
	// From, if not empty, overrides After and is the key at which to continue, as returned in
	// Listing.Next.
	After, From string
	// Back is the number of children to step back from the child that contains From.
	Back int
	// Revision is the revision to list, or 0 for the latest.
	Revision int64
	// Limit is the maximum number of children to return. It must be positive.
	Limit int
}

// Listing is the result of a ListRequest.
type Listing struct {
	// Revision is the latest revision, and Compacted is the oldest readable one.
	Revision, Compacted int64
	Children            []Child
	// More is true if there may be further children, starting at the key Next. More can be true
	// even if Children is empty.
	More bool
	Next string
	// Previous is the key at which the listing starts, if earlier children may exist. Pass it as
	// From to page further back. It is "" if the request had no Back.
	Previous string
}

// Child is either a single key or a group of keys that share a prefix up to a delimiter.
type Child struct {
	// Name is the full key, or the group's prefix including the delimiter.
	Name string
	// Keys is the number of keys in the group, or 0 for a single key. If AtLeast is true, Keys is a
	// lower bound.
	Keys    int64
	AtLeast bool
	// SizeBytes and ModRevision describe the value of a single key. They are 0 if the key has
	// changed since the listed revision.
	SizeBytes   int64
	ModRevision int64
}

// Children lists the immediate children of a prefix. It reads only the index. At the latest
// revision, a child with a million keys costs no more than one with ten.
func (s *State) Children(b ListRequest) (*Listing, error) { return s.children(b, maxSkippedKeys) }

func (s *State) children(b ListRequest, maxSkipped int) (*Listing, error) {
	c, snapshot := s.pin()
	defer snapshot.Close()
	s.counts.ranges.Add(1)
	switch {
	case b.Revision > c.meta.revision:
		return nil, ErrFutureRev
	case b.Revision > 0 && b.Revision < c.meta.compacted:
		return nil, ErrCompacted
	}
	level := &Listing{Revision: c.meta.revision, Compacted: max(c.meta.compacted, 0)}
	w := &walker{prefix: b.Prefix, skipBudget: maxSkipped}
	if w.latest = b.Revision <= 0 || b.Revision == c.meta.revision; w.latest {
		b.Revision = c.meta.revision
	}
	w.keys = c.cursor(b.Revision, false)
	w.keys.existenceOnly = true
	from := b.first()
	if b.Back > 0 && b.From != "" {
		var more bool
		if from, more = w.back(b); more {
			level.Previous = from
		}
		w.skipBudget, w.exhausted = maxSkipped, false
	}
	w.keys.seek(from)
	for e := w.entry(); e != nil; e = w.entry() {
		if len(level.Children) == b.Limit {
			level.More, level.Next = true, e.key
			break
		}
		name, _, isGroup := strings.Cut(e.key[len(b.Prefix):], b.Delimiter)
		if !isGroup {
			child := Child{Name: e.key}
			if rev, _ := e.at(w.keys.at); rev == e.revision() {
				child.SizeBytes, child.ModRevision = int64(e.sized&valueBits), e.main
			}
			level.Children = append(level.Children, child)
			w.keys.next()
			continue
		}
		group := Child{Name: b.Prefix + name + b.Delimiter}
		group.Keys, group.AtLeast = w.countAndSkip(group.Name)
		level.Children = append(level.Children, group)
	}
	if w.exhausted {
		level.More, level.Next = true, w.keys.entry.key
	}
	return level, w.keys.failure()
}

// first returns the lowest key that the listing can include.
func (b ListRequest) first() string {
	switch {
	case b.From != "":
		return b.From
	case b.After == "":
		return b.Prefix
	case len(b.After) > len(b.Prefix) && strings.HasSuffix(b.After, b.Delimiter):
		return prefixEnd(b.After)
	}
	return b.After + "\x00"
}

// prefixEnd returns the lowest string that sorts after all strings with the prefix, or "" if there
// is none.
func prefixEnd(prefix string) string {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			return prefix[:i] + string([]byte{prefix[i] + 1})
		}
	}
	return ""
}

// PrefixRange returns the key and range end that select all keys with the prefix in an etcd
// request.
func PrefixRange(prefix string) (key, end []byte) {
	key, end = []byte(prefix), []byte(prefixEnd(prefix))
	if len(key) == 0 {
		key = []byte{0}
	}
	if len(end) == 0 {
		end = []byte{0}
	}
	return key, end
}

// walker iterates in order over the keys that existed at a revision.
type walker struct {
	keys    *cursor
	latest  bool // the revision is the latest one
	prefix  string
	counted int
	ended   bool
	// skipBudget limits how many more keys that did not exist at the revision may be skipped.
	// exhausted is set when the walker reaches such a key with no budget left.
	skipBudget int
	exhausted  bool
}

// entry returns the next entry that existed at the revision. It returns nil at the end, or when the
// skip budget is exhausted.
func (w *walker) entry() *entry {
	for !w.ended {
		e := w.keys.entry
		if e == nil || !strings.HasPrefix(e.key, w.prefix) {
			return nil
		}
		if e.existedAt(w.keys.at) {
			return e
		}
		if w.exhausted = w.skipBudget == 0; w.exhausted {
			return nil
		}
		w.skipBudget--
		w.keys.next()
	}
	return nil
}

// countAndSkip counts the keys with the prefix and advances past them.
func (w *walker) countAndSkip(prefix string) (count int64, atLeast bool) {
	end := prefixEnd(prefix)
	if w.latest {
		var err error
		count, err = w.keys.s.countAt(context.Background(),
			interval{start: prefix, end: end, unbounded: end == ""}, w.keys.at)
		w.keys.err = cmp.Or(w.keys.err, err)
	} else {
		for e := w.entry(); e != nil && strings.HasPrefix(e.key, prefix); e = w.entry() {
			count++
			w.keys.next()
			if w.counted++; w.counted > maxCountedKeys {
				break
			}
		}
		atLeast = w.counted > maxCountedKeys || w.exhausted
		w.exhausted = false // the first key after the prefix may have existed
	}
	if w.ended = end == ""; !w.ended {
		w.keys.seek(end)
	}
	return count, atLeast
}
