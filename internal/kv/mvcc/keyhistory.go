package mvcc

import (
	"cmp"
	"iter"
	"math"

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
func (s *State) KeyHistory(q HistoryRequest) (changes []KeyChange, more bool, err error) {
	c, snapshot := s.pin()
	defer snapshot.Close()
	compacted, last := c.meta.compacted, int64(math.MaxInt64)
	if q.Before > 0 {
		last = q.Before - 1
	}
	keys := c.cursor(max(last, compacted), true)
	size := 0
	for r := range keys.changes(q.Key) {
		// The last change up to the compaction revision is still readable, unless it is a delete.
		if r.main > last || r.main <= compacted && r.dead {
			break
		}
		if more = len(changes) == q.Limit || size >= maxHistoryValueBytes; more {
			break
		}
		change := KeyChange{Revision: r.main, Deleted: r.dead, ReadAt: max(r.main, compacted)}
		change.ChangeDetails, err = detailsOf(snapshot.Reader, Revision{r.main, r.sub},
			q.MaxValueBytes)
		changes, size = append(changes, change), size+len(change.Value)
		if err != nil || r.main <= compacted {
			break
		}
	}
	return changes, more, cmp.Or(keys.failure(), err)
}

// changes returns the last change of a key in each transaction, from the cursor's revision
// backward. It moves the cursor's revision.
func (c *cursor) changes(key string) iter.Seq[olderRevision] {
	return func(yield func(olderRevision) bool) {
		for e := c.get(key); e != nil; e = c.get(key) {
			rev, exists := e.at(c.at)
			if rev.Main == 0 || !yield(olderRevision{rev.Main, rev.Sub, !exists}) {
				return
			}
			c.at = rev.Main - 1
		}
	}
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

func detailsOf(from pebbledb.Reader, rev Revision, maxValueBytes int64) (ChangeDetails, error) {
	value, closer, err := getRecord(from, rev)
	if err != nil {
		return ChangeDetails{}, err
	}
	defer closer.Close()
	r, err := decodeRecord(value, rev.Main)
	if err == nil {
		err = r.expand(new([]byte))
	}
	size := int64(len(r.value))
	return ChangeDetails{
		Version: r.version, Lease: r.lease, Value: string(r.value[:min(size, maxValueBytes)]),
		ValueBytes: size, Attribution: string(r.attribution),
	}, err
}
