package read

import (
	"strings"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// Listing an older revision has to visit keys one at a time. Once a call has counted
// maxCountedKeys keys that existed at that revision, it reports only lower bounds for groups. In
// each direction, it skips at most maxSkippedKeys keys that did not exist.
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
	// SizeBytes, ModRevision and Leased describe a single key. They are zero if the key has changed
	// since the listed revision.
	SizeBytes   int64
	ModRevision int64
	Leased      bool
}

// Children lists the immediate children of a prefix. It reads only the index. At the latest
// revision, a child with a million keys costs no more than one with ten.
func (rd *Reader) Children(req ListRequest) (*Listing, error) {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	pinned.Ranges.Add(1)
	if err := pinned.CheckRevision(req.Revision); err != nil {
		return nil, err
	}
	if req.Revision <= 0 {
		req.Revision = pinned.Meta.Revision
	}
	listing := &Listing{
		Revision:  pinned.Meta.Revision,
		Compacted: max(pinned.Meta.Compacted, 0), // it is -1 before the first compaction
	}
	w := &walker{
		keys: pinned.Cursor(req.Revision, index.ExistingKeys), prefix: req.Prefix,
		latest: req.Revision == pinned.Meta.Revision, skipBudget: pinned.Effort.SkippedKeys,
	}
	w.keys.ExistenceOnly = true
	from := req.first()
	if req.Back > 0 && req.From != "" {
		var more bool
		from, more = w.back(req)
		if more {
			listing.Previous = from
		}
		// Stepping back must not use up the budget, or the page that it has found would be empty.
		w.skipBudget = pinned.Effort.SkippedKeys
		w.exhausted = false
	}
	w.keys.Seek(from)
	for e := w.seekExisting(); e != nil; e = w.seekExisting() {
		if len(listing.Children) == req.Limit {
			listing.More = true
			listing.Next = e.Key
			break
		}
		listing.Children = append(listing.Children, w.takeChild(e, req.Delimiter))
	}
	if w.exhausted {
		listing.More = true
		listing.Next = w.keys.Entry.Key
	}
	return listing, w.keys.Failure()
}

// takeChild returns the child that starts with the walker's entry e, and moves past that child.
func (w *walker) takeChild(e *index.Entry, delimiter string) Child {
	name, _, isGroup := strings.Cut(e.Key[len(w.prefix):], delimiter)
	if isGroup {
		group := Child{Name: w.prefix + name + delimiter}
		group.Keys, group.AtLeast = w.countAndSkip(group.Name)
		return group
	}
	child := Child{Name: e.Key}
	// The index has the metadata only of the latest revision.
	if e.Main <= w.keys.At {
		child.SizeBytes = int64(e.ValueBytes())
		child.ModRevision = e.Main
		child.Leased = e.Lease() != 0
	}
	w.keys.Next()
	return child
}

// first returns the lowest key that the listing can include.
func (req ListRequest) first() string {
	switch {
	case req.From != "":
		return req.From
	case req.After == "":
		return req.Prefix
	case len(req.After) > len(req.Prefix) && strings.HasSuffix(req.After, req.Delimiter):
		return keyspace.PrefixEnd(req.After) // After is a group, all of whose keys have been listed
	}
	return req.After + "\x00"
}

// walker iterates in order over the keys that existed at a revision.
type walker struct {
	keys        *index.Cursor
	latest      bool // the revision is the latest one
	prefix      string
	countedKeys int  // the keys that were counted one by one; see maxCountedKeys
	ended       bool // a group has reached to the end of the key space
	// skipBudget limits how many more keys that did not exist at the revision may be skipped.
	// exhausted is set when the walker reaches such a key with no budget left.
	skipBudget int
	exhausted  bool
}

// seekExisting skips the keys that did not exist at the revision, and returns the entry at which it
// stops. It returns nil at the end, or when the skip budget is exhausted.
func (w *walker) seekExisting() *index.Entry {
	for !w.ended {
		e := w.keys.Entry
		if e == nil || !strings.HasPrefix(e.Key, w.prefix) {
			return nil
		}
		if e.ExistedAt(w.keys.At) {
			return e
		}
		w.chargeSkip()
		if w.exhausted {
			return nil
		}
		w.keys.Next()
	}
	return nil
}

// chargeSkip takes one key from the skip budget, or sets exhausted if none is left.
func (w *walker) chargeSkip() {
	w.exhausted = w.skipBudget == 0
	if !w.exhausted {
		w.skipBudget--
	}
}

// countAndSkip counts the keys with the prefix and advances past them. atLeast is set if a limit
// has ended the count early.
func (w *walker) countAndSkip(prefix string) (count int64, atLeast bool) {
	end := keyspace.PrefixEnd(prefix)
	if w.latest {
		count = w.keys.Count(index.Interval{Start: prefix, End: end, Unbounded: end == ""})
	} else {
		for {
			e := w.seekExisting()
			if e == nil || !strings.HasPrefix(e.Key, prefix) {
				break
			}
			count++
			w.keys.Next()
			w.countedKeys++
			if w.countedKeys > maxCountedKeys {
				break
			}
		}
		atLeast = w.countedKeys > maxCountedKeys || w.exhausted
		w.exhausted = false // the first key after the prefix may have existed
	}
	w.ended = end == ""
	if !w.ended {
		w.keys.Seek(end)
	}
	return count, atLeast
}
