package read

import (
	"cmp"
	"math"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// maxHistoryValueBytes is the total size of the values after which KeyHistory ends a page.
const maxHistoryValueBytes = 1 << 20

// HistoryRequest requests the retained changes of a key, newest first.
type HistoryRequest struct {
	Key string
	// Before, if positive, selects only the changes before that revision.
	Before int64
	// Limit is the maximum number of changes. It must be positive.
	Limit int
	// MaxValueBytes is the length at which values are cut off.
	MaxValueBytes int64
}

// KeyChange describes a put or a delete of a key.
type KeyChange struct {
	Revision int64
	Deleted  bool
	// ReadAt is the lowest revision at which the written value can still be read: the greater of
	// Revision and the compaction revision.
	ReadAt int64
	ChangeDetails
}

// KeyHistory returns retained changes of a key, and whether there are further ones. If a
// transaction changed the key twice, only the last change counts. It is safe for concurrent use.
func (rd *Reader) KeyHistory(q HistoryRequest) (changes []KeyChange, more bool, err error) {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	compacted := pinned.Meta.Compacted
	last := int64(math.MaxInt64)
	if q.Before > 0 {
		last = q.Before - 1
	}
	// Before the compaction revision, the index may still list changes whose records are pruned.
	keys := pinned.Cursor(max(last, compacted), index.AllKeys)
	size := 0
	for r := range keys.Changes(q.Key) {
		// The last change up to the compaction revision is still readable, unless it is a delete.
		isOldest := r.Main <= compacted
		if r.Main > last || (isOldest && r.Dead) {
			break
		}
		isFull := len(changes) == q.Limit || size >= maxHistoryValueBytes
		if isFull {
			more = true
			break
		}
		rev := record.Revision{Main: r.Main, Sub: r.Sub}
		details, err := detailsOf(snapshot.Reader, rev, q.MaxValueBytes)
		if err != nil {
			return nil, false, cmp.Or(keys.Failure(), err)
		}
		changes = append(changes, KeyChange{
			Revision: r.Main, Deleted: r.Dead, ReadAt: max(r.Main, compacted),
			ChangeDetails: details,
		})
		size += len(details.Value)
		if isOldest {
			break
		}
	}
	return changes, more, keys.Failure()
}

// ChangeDetails is the part of a KeyChange that is stored only on disk.
type ChangeDetails struct {
	Version, Lease int64
	// Value is the start of the value, and ValueBytes is the size of the whole value.
	Value      string
	ValueBytes int64
	// Attribution is as in Event.
	Attribution string
}

// detailsOf reads the record of a change, and cuts off its value after maxValueBytes.
func detailsOf(
	from pebbledb.Reader, rev record.Revision, maxValueBytes int64,
) (ChangeDetails, error) {
	value, closer, err := record.Get(from, rev)
	if err != nil {
		return ChangeDetails{}, err
	}
	defer closer.Close()
	r, err := record.Decode(value, rev.Main)
	if err != nil {
		return ChangeDetails{}, err
	}
	if err := r.Expand(new([]byte)); err != nil {
		return ChangeDetails{}, err
	}
	size := int64(len(r.Value))
	return ChangeDetails{
		Version: r.Version, Lease: r.Lease, Value: string(r.Value[:min(size, maxValueBytes)]),
		ValueBytes: size, Attribution: string(r.Attribution),
	}, nil
}
