package mvcc

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// maxRemoval is the maximum number of revisions that are removed from the index before they are
	// deleted from Pebble.
	maxRemoval = 1 << 18
	// minRangeDeletion is the minimum number of consecutive revisions for which a range deletion is
	// used. Pebble tracks each range tombstone separately and checks it on every read.
	minRangeDeletion = 64
)

// removal holds revisions that have been removed from the index but not yet from Pebble. Pebble
// stores them in revision order, so one range deletion can cover a sequence of adjacent revisions.
// No per-revision tombstones then have to be written, stored and merged.
type removal struct {
	// list is a sequence of segments, each sorted by revision. Once ready is set, it is a single
	// segment.
	list []removedChange
	// segments holds the start offsets of the segments. After sort, each segment is at least twice
	// as long as the next.
	segments []int
	spare    []removedChange // scratch space for merge
	// ready is true once list is fully sorted and deletion has started.
	ready bool
	// fromDisk is set if the revisions come from the disk queue. queueEnd is then the offset after
	// the last one.
	fromDisk bool
	queueEnd int64
}

// removedChange identifies one change of one key. followed is true if it was not the last change in
// its transaction.
type removedChange struct {
	main     int64
	sub      uint32
	followed bool
}

func removedOf(item index.GarbageItem) removedChange {
	return removedChange{main: item.Main, sub: item.Sub, followed: item.Followed()}
}

func (r removedChange) revision() Revision { return Revision{Main: r.main, Sub: r.sub} }

// adjacent reports whether next directly follows r, so that no revision can lie between them.
func (r removedChange) adjacent(next removedChange) bool {
	if r.main == next.main {
		return r.sub+1 == next.sub
	}
	// A later change in the same transaction may be a key's current revision.
	return !r.followed && r.main+1 == next.main && next.sub == 0
}

func (r removedChange) compare(o removedChange) int {
	return cmp.Or(cmp.Compare(r.main, o.main), cmp.Compare(r.sub, o.sub))
}

// sort sorts list[from:] into a new segment, and then merges the last segments while they have
// similar lengths. Sorting everything at the end would occupy a core for 50 ms, on all members at
// once.
func (r *removal) sort(from int) {
	if from == len(r.list) {
		return
	}
	slices.SortFunc(r.list[from:], removedChange.compare)
	r.segments = append(r.segments, from)
	for r.endsWithSimilarSegments() {
		r.merge()
	}
}

// endsWithSimilarSegments reports whether the last segment is more than half as long as the one
// before it.
func (r *removal) endsWithSimilarSegments() bool {
	n := len(r.segments)
	if n < 2 {
		return false
	}
	earlier := r.segments[n-1] - r.segments[n-2]
	later := len(r.list) - r.segments[n-1]
	return earlier < 2*later
}

// merge merges the last two segments. It fills the list from its end, so that only the later
// segment needs a copy.
func (r *removal) merge() {
	n := len(r.segments)
	earlier := r.list[r.segments[n-2]:r.segments[n-1]]
	later := append(r.spare[:0], r.list[r.segments[n-1]:]...)
	r.spare = later
	r.segments = r.segments[:n-1]
	i := len(earlier) - 1
	j := len(later) - 1
	// Once later is used up, the rest of earlier is already in its place.
	for to := len(r.list) - 1; j >= 0; to-- {
		if i >= 0 && earlier[i].compare(later[j]) > 0 {
			r.list[to] = earlier[i]
			i--
		} else {
			r.list[to] = later[j]
			j--
		}
	}
}

// finish merges all segments and sets ready. Deleting in revision order removes a tombstone only
// after all revisions that it hides, so an interruption cannot resurrect a deleted key.
func (r *removal) finish() {
	for len(r.segments) > 1 {
		r.merge()
	}
	r.ready = true
}

// countAdjacent returns the length of the sequence of adjacent revisions at the front of list,
// which must not be empty.
func countAdjacent(list []removedChange) int {
	n := 1
	for n < len(list) && list[n-1].adjacent(list[n]) {
		n++
	}
	return n
}

// deletionsFor returns the number of batch operations that deleteRevisions uses for all of list.
func deletionsFor(list []removedChange) (deletions int) {
	for len(list) > 0 {
		n := countAdjacent(list)
		list = list[n:]
		if n >= minRangeDeletion {
			deletions++
		} else {
			deletions += n
		}
	}
	return deletions
}

// deleteRevisions adds the deletion of a prefix of list to the batch, with about limit operations,
// and returns the length of that prefix. A sequence of fewer than minRangeDeletion adjacent
// revisions is deleted one revision at a time.
func deleteRevisions(b pebbledb.Batch, list []removedChange, limit int) (n int, err error) {
	var from, to [record.KeyBytes]byte
	deletions := 0
	for deletions < limit && n < len(list) {
		sequence := list[n : n+countAdjacent(list[n:])]
		n += len(sequence)
		if len(sequence) >= minRangeDeletion {
			end := sequence[len(sequence)-1].revision()
			end.Sub++ // the end of a range deletion is exclusive
			err := b.DeleteRange(record.AppendKey(from[:0], sequence[0].revision()),
				record.AppendKey(to[:0], end))
			if err != nil {
				return 0, err
			}
			deletions++
			continue
		}
		for _, change := range sequence {
			if err := b.Delete(record.AppendKey(from[:0], change.revision())); err != nil {
				return 0, err
			}
			deletions++
		}
	}
	return n, nil
}
