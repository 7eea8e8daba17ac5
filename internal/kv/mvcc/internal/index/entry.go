package index

import (
	"sort"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// Entry is the index entry of a key: its latest revision and its retained older revisions. Except
// for the cached value, it is immutable once its Writer has committed. The order of its fields
// keeps it at 64 bytes, one cache line.
type Entry struct {
	Key string
	// Main and Sub are the latest revision.
	Main int64
	// Create and Version are etcd's create revision and version. They are 0 for a tombstone.
	Create, Version int64
	more            *history               // nil if it has no older revisions and no lease
	value           atomic.Pointer[[]byte] // nil if the value is not cached
	Sub             uint32
	sized           uint32 // the length of the value, and the flags below
}

// The bits of Entry.sized describe the latest revision. The disk queue stores them too.
//
//	31     30         29 to 0
//	dead | followed | length of the value
const (
	// deadBit marks a tombstone.
	deadBit = 1 << 31
	// followedBit marks a change that was not the last in its transaction. Pruning needs that to
	// tell whether two revisions are adjacent.
	followedBit = 1 << 30
	// valueBits is the mask of the length.
	valueBits = record.MaxValueBytes
)

// NewPut returns the entry of a put that creates its key. It holds on to *value until the cache
// evicts it.
func NewPut(key string, rev record.Revision, value *[]byte) *Entry {
	e := &Entry{
		Key: key, Main: rev.Main, Sub: rev.Sub, Create: rev.Main, Version: 1,
		sized: uint32(len(*value)),
	}
	e.value.Store(value)
	return e
}

// Dead reports whether the latest revision is a tombstone.
func (e *Entry) Dead() bool { return e.sized&deadBit != 0 }

// ValueBytes returns the length of the latest value.
func (e *Entry) ValueBytes() int { return int(e.sized & valueBits) }

// CachedValue returns the latest value, or nil if it is not in memory.
func (e *Entry) CachedValue() *[]byte { return e.value.Load() }

// ChangeMark refers to the flags of a change that has not been committed yet.
type ChangeMark struct{ sized *uint32 }

// Mark returns the ChangeMark of the latest revision.
func (e *Entry) Mark() ChangeMark { return ChangeMark{&e.sized} }

// SetFollowed records that the change is not the last in its transaction.
func (m ChangeMark) SetFollowed() { *m.sized |= followedBit }

// SizeBytes returns the logical size of the latest revision; see Record.SizeBytes.
func (e *Entry) SizeBytes() int64 {
	return int64(len(e.Key)) + int64(e.ValueBytes()) + record.OverheadBytes
}

// history holds the fields that most entries do not need.
type history struct {
	lease int64
	// older is sorted by revision. Its array is shared with earlier entries for the same key, which
	// see only a prefix of it.
	older []OlderRevision
}

// OlderRevision is a superseded revision of a key.
type OlderRevision struct {
	Main int64
	Sub  uint32
	Dead bool // it is a tombstone
}

// Revision returns the latest revision of the key.
func (e *Entry) Revision() record.Revision { return record.Revision{Main: e.Main, Sub: e.Sub} }

// Lease returns the ID of the lease of the latest revision, or 0.
func (e *Entry) Lease() int64 {
	if e.more == nil {
		return 0
	}
	return e.more.lease
}

// Older returns the superseded revisions, oldest first. The caller must not modify them.
func (e *Entry) Older() []OlderRevision {
	if e.more == nil {
		return nil
	}
	return e.more.older
}

// KeyValue returns the latest revision of the key as an etcd KeyValue.
func (e *Entry) KeyValue(value []byte) *mvccpb.KeyValue {
	kv := new(mvccpb.KeyValue)
	e.Fill(kv, value)
	return kv
}

// Fill sets kv to the latest revision. It copies the key, but not the value.
func (e *Entry) Fill(kv *mvccpb.KeyValue, value []byte) {
	kv.Key = []byte(e.Key)
	kv.Value = value
	e.FillMetadata(kv)
}

// FillMetadata is like Fill, without the key and the value.
func (e *Entry) FillMetadata(kv *mvccpb.KeyValue) {
	kv.CreateRevision = e.Create
	kv.ModRevision = e.Main
	kv.Version = e.Version
	kv.Lease = e.Lease()
}

// At returns the last revision of the key at or before main, and whether the key existed at main.
func (e *Entry) At(main int64) (record.Revision, bool) {
	if e.Main <= main {
		return e.Revision(), !e.Dead()
	}
	list := e.Older()
	i := CountUpTo(list, main)
	if i == 0 {
		return record.Revision{}, false
	}
	return record.Revision{Main: list[i-1].Main, Sub: list[i-1].Sub}, !list[i-1].Dead
}

// reaches reports whether e has a change at or before main. If not, a lower layer may have one.
func (e *Entry) reaches(main int64) bool {
	older := e.Older()
	return e.Main <= main || (len(older) > 0 && older[0].Main <= main)
}

// ExistedAt is like the second result of At, but needs no older revisions if the key has existed
// ever since main.
func (e *Entry) ExistedAt(main int64) bool {
	if !e.Dead() && e.Create <= main {
		return true
	}
	_, existed := e.At(main)
	return existed
}

// CountUpTo returns the number of revisions in list at or before main. It uses binary search,
// because a frequently written key has many.
func CountUpTo(list []OlderRevision, main int64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].Main > main })
}

// withOlder returns the history for the entry that replaces e. Appending in place is safe, because
// an entry is replaced only once, and its readers do not look beyond their own length.
func (e *Entry) withOlder(lease int64) *history {
	latest := OlderRevision{Main: e.Main, Sub: e.Sub, Dead: e.Dead()}
	return &history{lease: lease, older: append(e.Older(), latest)}
}

// olderFrom returns the older revisions that remain after a compaction at the given revision.
func (e *Entry) olderFrom(at int64) []OlderRevision {
	list := e.Older()
	n := CountUpTo(list, at)
	if n == 0 || e.Main <= at {
		// No older revision is the state of the key at the compaction revision.
		return list[n:]
	}
	// list[n-1] is the state of the key at the compaction revision. A read needs it if it is a put,
	// and a watcher needs it if it is a tombstone of exactly that revision.
	if current := list[n-1]; !current.Dead || current.Main == at {
		return list[n-1:]
	}
	return list[n:]
}

// copyWith returns a copy of e that has the given older revisions and no cached value.
func (e *Entry) copyWith(older []OlderRevision) *Entry {
	n := &Entry{
		Key: e.Key, Main: e.Main, Sub: e.Sub, Create: e.Create, Version: e.Version, sized: e.sized,
	}
	if len(older) > 0 || e.Lease() != 0 {
		n.more = &history{lease: e.Lease(), older: older}
	}
	return n
}
