package historyindex

import (
	"bytes"
	"slices"

	"github.com/kvorum/kvorum/replica/archive"
)

// keyRange is the keys in [start, end). A nil end means that there is no upper bound.
type keyRange struct{ start, end []byte }

// rangeOf interprets a key and a range end as etcd does.
func rangeOf(key, end []byte) keyRange {
	switch string(end) {
	case "":
		return keyRange{key, append(bytes.Clone(key), 0)}
	case "\x00":
		return keyRange{key, nil}
	}
	return keyRange{key, end}
}

// overlaps reports whether the range has any of the keys from first to last.
func (k keyRange) overlaps(first, last []byte) bool {
	return bytes.Compare(last, k.start) >= 0 && (k.end == nil || bytes.Compare(first, k.end) < 0)
}

func (k keyRange) contains(key []byte) bool { return k.overlaps(key, key) }

// query selects versions of the Reader's keys, in an order.
type query struct {
	// after is a revision at which none of the versions has been discarded.
	after   int64
	selects func(*version) bool
	compare func(a, b *version) int
	// floor returns a version that follows none of those in a part, or nil if the part cannot have
	// any that the query selects.
	floor func(*partSummary) *version
}

// window is the first results of a query.
type window struct {
	versions []*version
	// next is the first result that did not fit, or nil if there is none.
	next *version
}

// collect returns as many results of a query as fit into memory, and at least one if there is any.
// Their values may be omitted.
func (r *Reader) collect(q query) (w window, err error) {
	var sizeBytes int64
	err = r.scan(q, func() *version { return w.next }, func(v *version) {
		w.versions = append(w.versions, v.clone())
		// Cutting only when the window has doubled limits the cost of sorting.
		sizeBytes += v.sizeBytes()
		if sizeBytes > 2*r.Limits.WindowBytes {
			sizeBytes = w.cut(q.compare, r.Limits.WindowBytes)
		}
	})
	w.cut(q.compare, r.Limits.WindowBytes)
	return w, err
}

// cut sorts the window, drops the versions after maxBytes, and returns the size of the others.
func (w *window) cut(compare func(a, b *version) int, maxBytes int64) (sizeBytes int64) {
	slices.SortFunc(w.versions, compare)
	for i, v := range w.versions {
		if sizeBytes >= maxBytes {
			w.next = v
			w.versions = slices.Delete(w.versions, i, len(w.versions))
			break
		}
		sizeBytes += v.sizeBytes()
	}
	return sizeBytes
}

// scan visits the results of a query that precede the result of end, unless that is nil. They come
// in no particular order, and visit may lower the end.
func (r *Reader) scan(q query, end func() *version, visit func(*version)) error {
	parts, err := r.partsAfter(q.after)
	if err != nil {
		return err
	}
	type candidate struct {
		floor  *version
		object archive.IndexObject
	}
	var candidates []candidate
	for _, p := range parts {
		if floor := q.floor(&p.partSummary); floor != nil {
			candidates = append(candidates, candidate{floor, p.object})
		}
	}
	// In this order the end falls early, and the later parts are not fetched.
	slices.SortFunc(candidates, func(a, b candidate) int { return q.compare(a.floor, b.floor) })
	isBeforeEnd := func(v *version) bool { return end() == nil || q.compare(v, end()) < 0 }
	for group := range slices.Chunk(candidates, parallelReads) {
		var objects []archive.IndexObject
		for _, c := range group {
			if isBeforeEnd(c.floor) {
				objects = append(objects, c.object)
			}
		}
		err := r.objects.each(r.ctx, objects, func(_ int, body []byte) error {
			return eachVersion(body, func(v *version) {
				if r.keys.contains(v.key) && q.selects(v) && isBeforeEnd(v) {
					visit(v)
				}
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
