package read

import (
	"context"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

const (
	// pairBytes is the memory that a key-value pair in a response uses in addition to its key and
	// value.
	pairBytes = 200
	// copiesInResponse is how often a response holds its data: as read and as encoded.
	copiesInResponse = 2
	// matchBytes is the size of an index.Match, of which a read holds one per selected key.
	matchBytes = 24
	// storedMatchBytes adds an entry that was created from the disk index, without its key.
	storedMatchBytes = matchBytes + index.KeyOverheadBytes + index.MaxInlineBytes
	// unknownWork is the result of Work if it has no estimate. It makes a command count as long,
	// but the caller can add several of them without an overflow.
	unknownWork = math.MaxInt32
)

// ResponseBytes estimates the memory that a response needs for a pair whose key and value total
// sizeBytes.
func ResponseBytes(sizeBytes int) int64 { return pairBytes + copiesInResponse*int64(sizeBytes) }

// responseBytes returns ResponseBytes for the match. The index knows only the size of the latest
// value, so an older value is charged when it is loaded.
func responseBytes(m index.Match, withoutValue bool) int64 {
	if withoutValue || !m.IsLatest() {
		return ResponseBytes(len(m.Key))
	}
	return ResponseBytes(len(m.Key) + m.ValueBytes())
}

// DeleteBytes estimates the memory that is needed to delete keys whose lengths total keyBytes. Each
// has a tombstone, a record in the batch, and a watch event.
func DeleteBytes(keys, keyBytes int64) int64 {
	// The tombstone and the event hold the key once each, and the batch twice while it grows.
	const shortKeyBytes, bytesPerShortKey, keyCopies = 50, 500, 4
	return keys*bytesPerShortKey + keyCopies*max(keyBytes-keys*shortKeyBytes, 0)
}

// DeleteCost describes the memory that a delete needs.
type DeleteCost struct {
	Keys int64
	// WriteBytes is the result of DeleteBytes, and ResponseBytes is for the previous values.
	WriteBytes, ResponseBytes int64
	// TombstoneBytes is what the delete adds to the logical size.
	TombstoneBytes int64
}

// AddDeleteCost adds the cost of req to sum. It stops once sum.WriteBytes exceeds maxBytes.
func (rd *Reader) AddDeleteCost(sum *DeleteCost, req *pb.DeleteRangeRequest, maxBytes int64) error {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	iv := index.IntervalOf(req.Key, req.RangeEnd)
	return pinned.AscendExisting(iv, index.WithoutValues, func(e *index.Entry) bool {
		sum.Keys++
		sum.TombstoneBytes += int64(len(e.Key)) + record.OverheadBytes
		sum.WriteBytes += DeleteBytes(1, int64(len(e.Key)))
		if req.PrevKv {
			sum.ResponseBytes += ResponseBytes(len(e.Key) + e.ValueBytes())
		}
		return sum.WriteBytes <= maxBytes
	})
}

// RangeBytes estimates the memory that Range needs for req, from the index alone. It stops counting
// above maxBytes. A sorted or filtered request counts all keys that may be loaded, which can be all
// of its range. RangeBytes ignores errors, because the read itself reports them.
func (rd *Reader) RangeBytes(req *pb.RangeRequest, maxBytes int64) int64 {
	o := optionsOf(req)
	switch {
	case o.plan() == countKeys:
		return 0
	case o.single:
		found, err := rd.searchKey(string(req.Key), &o)
		if err != nil || len(found.matches) == 0 {
			return 0
		}
		return responseBytes(found.matches[0], found.noValues)
	}
	iv := index.IntervalOf(req.Key, req.RangeEnd)
	size, complete := rd.estimateInMemory(iv, &o, maxBytes)
	if complete {
		return size
	}
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	if o.plan() == listLastKeys {
		// After an error, the estimate covers the whole range or its tail, and the read fails.
		iv, _, _ = pinned.tailOf(context.Background(), iv, pinned.readableAt(&o), o.limit)
	}
	size, _ = pinned.estimate(iv, &o, maxBytes, noLimit)
	return size
}

// SmallRangeBytes is like RangeBytes for all current keys of a range, but does a bounded amount of
// work, and none on disk. ok is false if that does not suffice, or the size exceeds maxBytes. With
// a disk index, it never suffices.
func (rd *Reader) SmallRangeBytes(key, end []byte, maxBytes int64) (size int64, ok bool) {
	size, complete := rd.estimateInMemory(index.IntervalOf(key, end), &options{}, maxBytes)
	return size, complete && size <= maxBytes
}

// SmallRangeBytesOnDisk is like SmallRangeBytes, but also reads a bounded part of the disk index.
func (rd *Reader) SmallRangeBytesOnDisk(key, end []byte, maxBytes int64) (size int64, ok bool) {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	size, complete := pinned.estimate(index.IntervalOf(key, end), &options{}, maxBytes, ShortScan)
	return size, complete && size <= maxBytes
}

// estimateInMemory is estimate with the work that is allowed under the read lock.
func (rd *Reader) estimateInMemory(
	iv index.Interval, o *options, maxBytes int64,
) (size int64, complete bool) {
	rd.mu.RLock()
	defer rd.mu.RUnlock()
	if rd.current.IsLayered() {
		return 0, false
	}
	return rd.current.estimate(iv, o, maxBytes, ShortScan)
}

// estimate adds up the memory of a read until it exceeds maxBytes. complete is false if it gave up
// after visiting maxEntries entries, or could not read the disk index.
func (s *Source) estimate(
	iv index.Interval, o *options, maxBytes int64, maxEntries int,
) (size int64, complete bool) {
	at := s.readableAt(o)
	maxMatches := o.maxMatches()
	withoutValues := !o.needsValues()
	// A read of the last keys selects all that it passes, but loads only the last ones and one
	// more; see selection.narrow. lastBytes is a ring of their sizes. A higher limit would make the
	// ring itself large, so all keys then count as loaded.
	var lastBytes []int64
	if o.plan() == listLastKeys && o.limit < ShortScan {
		lastBytes = make([]int64, o.limit+1)
	}
	var visited, matches int
	err := s.AscendAt(iv, at, index.WithoutValues, func(e *index.Entry) bool {
		visited++
		if rev, exists := e.At(at); exists {
			loadedBytes := responseBytes(index.Match{Entry: e, Rev: rev}, withoutValues)
			if lastBytes == nil {
				size += loadedBytes
			} else {
				size += s.selectionBytes(e)
				lastBytes[matches%len(lastBytes)] = loadedBytes
			}
			matches++
		}
		return size <= maxBytes && matches < maxMatches && visited < maxEntries
	})
	for _, loadedBytes := range lastBytes {
		size += loadedBytes
	}
	return size, err == nil && visited < maxEntries
}

// readableAt returns the revision that a read requests, or the latest one for a future revision.
func (s *Source) readableAt(o *options) int64 {
	if o.revision > 0 {
		return min(o.revision, s.Meta.Revision)
	}
	return s.Meta.Revision
}

// selectionBytes returns the memory that a selection needs for a key whose value is not loaded.
func (s *Source) selectionBytes(e *index.Entry) int64 {
	if s.IsLayered() {
		return storedMatchBytes + int64(len(e.Key))
	}
	return matchBytes
}

// Work estimates the number of keys that a Writer visits to read or delete a range given in etcd's
// notation, at a revision or at 0 for the latest. It is safe for concurrent use.
func (rd *Reader) Work(key, end []byte, revision int64) (keys int, err error) {
	iv := index.IntervalOf(key, end)
	rd.mu.RLock()
	keys = rd.current.Active.CountExisting(iv)
	layered := rd.current.IsLayered()
	rd.mu.RUnlock()
	switch {
	case !layered:
		// This omits the keys deleted since an older revision. Visiting them needs no disk access.
		return keys, nil
	case iv.Single:
		return 1, nil
	}
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	if revision > 0 && revision < pinned.Meta.Revision {
		return unknownWork, nil // the keys that have been deleted since then are unknown
	}
	count, err := pinned.CountAt(context.Background(), iv, pinned.Meta.Revision)
	return int(count), err
}
