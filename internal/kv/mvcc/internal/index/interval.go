package index

import "github.com/kvorum/kvorum/internal/kv/keyrun"

// Interval is a range of keys.
type Interval struct {
	// Start is the first key, and End is the first key after the range.
	Start, End string
	// Unbounded is set if the range has no end, and Single if it has only Start. End is then
	// unused.
	Unbounded, Single bool
}

// IntervalOf interprets a key and range end as etcd does: an empty end selects one key, and "\0"
// selects all keys from key onward.
func IntervalOf(key, end []byte) Interval {
	switch {
	case len(end) == 0:
		return Interval{Start: string(key), Single: true}
	case len(end) == 1 && end[0] == 0:
		return Interval{Start: string(key), Unbounded: true}
	default:
		return Interval{Start: string(key), End: string(end)}
	}
}

// Contains reports whether key is in the range.
func (iv Interval) Contains(key string) bool {
	if iv.Single {
		return key == iv.Start
	}
	return key >= iv.Start && (iv.Unbounded || key < iv.End)
}

// ContainsPosition reports whether an iterator that has started in iv is still at a change in it.
func (iv Interval) ContainsPosition(it *keyrun.Iterator) bool {
	if iv.Single {
		return it.IsAt(iv.Start)
	}
	return it.Valid() && (iv.Unbounded || string(it.Key()) < iv.End)
}
