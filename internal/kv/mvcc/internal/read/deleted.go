package read

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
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

// DeletedPage is the result of a DeletedRequest.
type DeletedPage struct {
	// Keys holds the most recently deleted matches, newest first. Count is the number of matches.
	Keys  []DeletedKey
	Count int
	// Next is the key at which to continue if only a part of the range was scanned, or "".
	Next string
}

// Deleted finds deleted keys. It reads only the index, and visits at most Effort.SkippedKeys keys.
func (rd *Reader) Deleted(q DeletedRequest) (out DeletedPage, err error) {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	text := strings.ToLower(q.Text)
	visited := 0
	keys := pinned.DeletedCursor()
	iv := index.Interval{Start: q.From, End: q.End, Unbounded: q.End == ""}
	keys.Ascend(iv, func(e *index.Entry) bool {
		visited++
		if visited > pinned.Effort.SkippedKeys {
			out.Next = e.Key
			return false
		}
		// The index lists compacted tombstones until they are pruned or merged.
		if !e.Dead() || e.Main <= pinned.Meta.Compacted {
			return true
		}
		if text != "" && !strings.Contains(strings.ToLower(e.Key), text) {
			return true
		}
		out.Count++
		out.Keys = append(out.Keys, DeletedKey{e.Key, e.Main})
		if len(out.Keys) == 2*q.Limit { // bounds the memory without sorting for each key
			out.Keys = NewestDeleted(out.Keys, q.Limit)
		}
		return true
	})
	out.Keys = NewestDeleted(out.Keys, q.Limit)
	return out, keys.Failure()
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
