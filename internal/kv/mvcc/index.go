package mvcc

import (
	"sort"
	"sync"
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
// the last one at or before at, unless that is a tombstone from before firstTombstone.
func (e *entry) olderFrom(at, firstTombstone int64) []olderRevision {
	list := e.older()
	n := countUpTo(list, at)
	if n > 0 && e.main > at && (!list[n-1].dead || list[n-1].main >= firstTombstone) {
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

// cache is a size-limited FIFO cache of recently written or read values. The Writer and the readers
// share it.
type cache struct {
	mu     sync.Mutex
	budget int64
	// used is the cost of all slots from head onward, including those whose entry no longer has the
	// value.
	used  int64
	queue []cacheSlot // oldest first, starting at head
	head  int
	// committed is the queue position before which all values have been written to Pebble. Only
	// slots before it may be evicted.
	committed int
	large     []*entry      // values too large to cache, held until Pebble has them
	misses    atomic.Uint64 // values of up to maxMissBytes that requests have read from Pebble
}

// cacheSlot is an element of the cache's queue.
type cacheSlot struct {
	entry *entry
	value *[]byte
}

const (
	// cacheOverheadBytes is the cost of a cached value in addition to its length: the slice header,
	// the queue slot with its share of spare capacity, and allocator rounding.
	cacheOverheadBytes = 64
	// maxCachedBytes is the size of the largest value that is cached.
	maxCachedBytes = 4 << 10
	// maxMissBytes is the size of the largest value whose read from Pebble calls for larger caches.
	// Reading a larger one costs little compared with sending it.
	maxMissBytes = 8 << 10
)

func cacheCost(value []byte) int64 { return int64(len(value)) + cacheOverheadBytes }

// add registers the value of a newly written entry. The value cannot be evicted before
// markCommitted is called.
func (c *cache) add(e *entry) {
	value := e.value.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(*value) > maxCachedBytes {
		c.large = append(c.large, e)
		return
	}
	c.push(e, value)
}

func (c *cache) push(e *entry, value *[]byte) {
	c.queue = append(c.queue, cacheSlot{e, value})
	c.used += cacheCost(*value)
}

// keep caches a value that was read from Pebble, if it fits. It evicts other values only if
// mayEvict is set.
func (c *cache) keep(e *entry, value []byte, mayEvict bool) {
	if len(value) > maxCachedBytes || e.value.Load() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if mayEvict {
		c.trim(c.budget - cacheCost(value))
	}
	if c.used+cacheCost(value) > c.budget || !e.value.CompareAndSwap(nil, &value) {
		return
	}
	uncommitted := c.committed < len(c.queue)
	c.push(e, &value)
	if !uncommitted {
		c.committed = len(c.queue)
	}
}

// markCommitted records that all values can now be read from Pebble, and evicts values until the
// cache is within its budget.
func (c *cache) markCommitted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.large {
		e.value.Store(nil)
	}
	clear(c.large)
	c.large = c.large[:0]
	c.committed = len(c.queue)
	c.trim(c.budget)
}

// trim evicts committed values, oldest first, until at most limit bytes are used.
func (c *cache) trim(limit int64) {
	for c.head < c.committed && c.used > limit {
		pos := &c.queue[c.head]
		pos.entry.value.CompareAndSwap(pos.value, nil)
		c.used -= cacheCost(*pos.value)
		*pos = cacheSlot{}
		c.head++
	}
	if c.head > 1024 && c.head > len(c.queue)/2 {
		n := copy(c.queue, c.queue[c.head:])
		clear(c.queue[n:])
		c.queue, c.committed, c.head = c.queue[:n], c.committed-c.head, 0
	}
}

// evictAll evicts all values that can be read from Pebble.
func (c *cache) evictAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trim(0); c.head == len(c.queue) {
		c.queue, c.head, c.committed = nil, 0, 0
	}
}

// move transfers the cached value of an entry to its replacement. No Writer may be active.
func (c *cache) move(from, to *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if value := from.value.Swap(nil); value != nil {
		to.value.Store(value)
		c.push(to, value)
		c.committed = len(c.queue)
		c.trim(c.budget) // the old slot keeps the old entry in memory
	}
}
