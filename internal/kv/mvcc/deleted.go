package mvcc

import (
	"cmp"
	"slices"
	"strings"
)

// DeletedRequest requests the most recently deleted keys of a range.
type DeletedRequest struct {
	// From is the first key of the range, and End the key after the range, or "" for no limit.
	From, End string
	// Text must occur in the key. Case is ignored.
	Text string
	// Limit is the maximum number of keys to return. It must be positive.
	Limit int
}

// DeletedKey is a key whose last change was a delete that has not been compacted.
type DeletedKey struct {
	Key      string
	Revision int64
}

// DeletedKeys is the result of a DeletedRequest.
type DeletedKeys struct {
	// Keys holds the most recently deleted matches, newest first. Count is the number of matches.
	Keys  []DeletedKey
	Count int
	// Next is the key at which to continue if only a part of the range was scanned, or "".
	Next string
}

// Deleted finds deleted keys. It reads only the index, and visits at most maxSkippedKeys keys.
func (s *State) Deleted(q DeletedRequest) (DeletedKeys, error) {
	return s.deleted(q, maxSkippedKeys)
}

func (s *State) deleted(q DeletedRequest, maxVisited int) (out DeletedKeys, err error) {
	c, snapshot := s.pin()
	defer snapshot.Close()
	if !c.isLayered() {
		c.live = newTree() // needed only to tell whether a lower layer's key was created again
	}
	keys := c.cursor(c.meta.revision, true)
	text := strings.ToLower(q.Text)
	keys.ascend(interval{start: q.From, end: q.End, unbounded: q.End == ""}, func(e *entry) bool {
		if maxVisited--; maxVisited < 0 {
			out.Next = e.key
			return false
		}
		if e.dead() && e.main > c.meta.compacted &&
			(text == "" || strings.Contains(strings.ToLower(e.key), text)) {
			out.Count++
			if out.Keys = append(out.Keys, DeletedKey{e.key, e.main}); len(out.Keys) == 2*q.Limit {
				out.Keys = NewestDeleted(out.Keys, q.Limit)
			}
		}
		return true
	})
	out.Keys = NewestDeleted(out.Keys, q.Limit)
	return out, keys.failure()
}

// NewestDeleted sorts keys in place, newest first, and returns the first limit of them.
func NewestDeleted(keys []DeletedKey, limit int) []DeletedKey {
	slices.SortFunc(keys, func(a, b DeletedKey) int {
		if a.Revision != b.Revision {
			return cmp.Compare(b.Revision, a.Revision)
		}
		return cmp.Compare(a.Key, b.Key)
	})
	return keys[:min(len(keys), limit)]
}
