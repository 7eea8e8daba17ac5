package mvcc

import (
	"sort"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// entry is the index entry of a key: its latest revision and its retained older revisions. Except
// for the cached value, it is immutable once its Writer has committed.
type entry struct {
	key     string
	main    int64
	create  int64
	version int64
	more    *history               // nil for a key that was written once and has no lease
	value   atomic.Pointer[[]byte] // nil if the value is not cached
	sub     uint32
	sized   uint32 // value size and the flag bits below; shares one word with sub
}

// Flag bits in entry.sized. They describe the latest revision.
const (
	// deadBit marks a tombstone.
	deadBit = 1 << 31
	// followedBit marks a change that was not the last in its transaction; see removal.
	followedBit = 1 << 30
	valueBits   = followedBit - 1
)

func (e *entry) dead() bool { return e.sized&deadBit != 0 }

// sizeBytes returns the logical size of the latest revision; see record.sizeBytes.
func (e *entry) sizeBytes() int64 {
	return int64(len(e.key)) + int64(e.sized&valueBits) + recordOverheadBytes
}

// history holds the fields that most entries do not need.
type history struct {
	lease int64
	// older is sorted by revision. Its array is shared with earlier entries for the same key, which
	// see only a prefix of it.
	older []olderRevision
}

// olderRevision is a superseded revision of a key.
type olderRevision struct {
	main int64
	sub  uint32
	dead bool
}

func (e *entry) revision() Revision { return Revision{e.main, e.sub} }

func (e *entry) lease() int64 {
	if e.more == nil {
		return 0
	}
	return e.more.lease
}

func (e *entry) older() []olderRevision {
	if e.more == nil {
		return nil
	}
	return e.more.older
}

// keyValue returns the latest revision of the key as an etcd KeyValue.
func (e *entry) keyValue(value []byte) *mvccpb.KeyValue {
	kv := new(mvccpb.KeyValue)
	e.fill(kv, value)
	return kv
}

func (e *entry) fill(kv *mvccpb.KeyValue, value []byte) {
	kv.Key, kv.Value = []byte(e.key), value
	e.fillMetadata(kv)
}

func (e *entry) fillMetadata(kv *mvccpb.KeyValue) {
	kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease = e.create, e.main, e.version, e.lease()
}

// at returns the last revision of the key at or before main, and whether the key existed at main.
func (e *entry) at(main int64) (Revision, bool) {
	if e.main <= main {
		return e.revision(), !e.dead()
	}
	list := e.older()
	i := countUpTo(list, main)
	if i == 0 {
		return Revision{}, false
	}
	return Revision{list[i-1].main, list[i-1].sub}, !list[i-1].dead
}

// reaches reports whether e has a change at or before main. If not, a lower layer may have one.
func (e *entry) reaches(main int64) bool {
	older := e.older()
	return e.main <= main || len(older) > 0 && older[0].main <= main
}

// existedAt is like the second result of at, but needs no older revisions if the key has existed
// ever since main.
func (e *entry) existedAt(main int64) bool {
	if !e.dead() && e.create <= main {
		return true
	}
	_, existed := e.at(main)
	return existed
}

// countUpTo returns the number of revisions in list at or before main. It uses binary search,
// because a frequently written key has many.
func countUpTo(list []olderRevision, main int64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].main > main })
}

// withOlder returns the history for the entry that replaces e.
func (e *entry) withOlder(lease int64) *history {
	return &history{lease: lease, older: append(e.older(), olderRevision{e.main, e.sub, e.dead()})}
}

// olderFrom returns the older revisions that reads from the revision at onward need. The first is
// the last one at or before at, unless that is a tombstone from before at.
func (e *entry) olderFrom(at int64) []olderRevision {
	list := e.older()
	n := countUpTo(list, at)
	if n > 0 && e.main > at && (!list[n-1].dead || list[n-1].main == at) {
		n--
	}
	return list[n:]
}

// copyWith returns a copy of e that has the given older revisions and no cached value.
func (e *entry) copyWith(older []olderRevision) *entry {
	n := &entry{
		key: e.key, main: e.main, sub: e.sub, create: e.create, version: e.version, sized: e.sized,
	}
	if len(older) > 0 || e.lease() != 0 {
		n.more = &history{lease: e.lease(), older: older}
	}
	return n
}

// interval is the key range [start, end). If unbounded is set, the range has no upper bound. If
// single is set, it contains only start.
type interval struct {
	start     string
	end       string
	unbounded bool
	single    bool
}

// intervalOf interprets a key and range end as etcd does: an empty end selects one key, and "\0"
// selects all keys from key onward.
func intervalOf(key, end []byte) interval {
	switch {
	case len(end) == 0:
		return interval{start: string(key), single: true}
	case len(end) == 1 && end[0] == 0:
		return interval{start: string(key), unbounded: true}
	default:
		return interval{start: string(key), end: string(end)}
	}
}

func (iv interval) contains(key string) bool {
	if iv.single {
		return key == iv.start
	}
	return key >= iv.start && (iv.unbounded || key < iv.end)
}

// ascend calls visit for the entries in iv, in order, until it returns false.
func (t *tree) ascend(iv interval, visit func(*entry) bool) { t.ascendChanged(iv, 0, visit) }

// ascendChanged is like ascend, but skips the subtrees that have no change from a revision onward.
func (t *tree) ascendChanged(iv interval, from int64, visit func(*entry) bool) {
	if !iv.single {
		t.root.ascendChanged(iv, from, visit)
	} else if e := t.get(iv.start); e != nil {
		visit(e)
	}
}

// ascendChanged returns false if visit did. A node can only search for a key within its fence keys,
// so a bound of iv is passed only to the child that contains it.
func (n node) ascendChanged(iv interval, from int64, visit func(*entry) bool) bool {
	if n.heads().newest < from {
		return true
	}
	first, last := 0, int(n.heads().count)
	if iv.start != "" {
		first = n.position(iv.start)
	}
	if !iv.unbounded {
		last = n.position(iv.end)
	}
	if n.leaf != nil {
		for ; first < last; first++ {
			if !visit(n.leaf.entries[first]) {
				return false
			}
		}
		return true
	}
	for i := first; i <= last; i++ {
		part := interval{start: iv.start, end: iv.end, unbounded: iv.unbounded || i < last}
		if !n.inner.children[i].ascendChanged(part, from, visit) {
			return false
		}
		iv.start = ""
	}
	return true
}

// position returns the position of the entry or the child that has or would have key.
func (n node) position(key string) int {
	if n.inner != nil {
		return n.inner.child(key)
	}
	i, _ := n.leaf.find(key)
	return i
}

// count returns the number of keys in iv.
func (t *tree) count(iv interval) int {
	if iv.single {
		if t.get(iv.start) == nil {
			return 0
		}
		return 1
	}
	high := t.Len()
	if !iv.unbounded {
		high = t.rank(iv.end)
	}
	return max(0, high-t.rank(iv.start))
}
