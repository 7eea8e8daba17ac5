package index

import (
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
)

const (
	// KeyOverheadBytes estimates the memory of a key's entry, without the key itself.
	KeyOverheadBytes = 100
	// RevisionBytes estimates the memory of an older revision.
	RevisionBytes = 100
)

// Layer is the in-memory index of the changes in a range of revisions. An entry has the changes of
// its key in that range only; earlier ones are in lower layers or in the disk index.
type Layer struct {
	// live and dead hold the keys whose last change is a put and a delete. No key is in both.
	// They are separate so that a read of the latest revision never visits a deleted key.
	live, dead *tree
	// replaced holds the keys of live and dead that existed before the layer's first revision. Only
	// the keys of its entries matter.
	replaced *tree
	// KeyBytes is the total length of the keys in live and dead.
	KeyBytes int64
	// CurrentBytes is the effect of the changes on the logical size of the existing keys.
	CurrentBytes int64
}

// NewLayer returns a layer without changes.
func NewLayer() Layer { return Layer{live: newTree(), dead: newTree(), replaced: newTree()} }

// Copy returns a copy-on-write copy. It counts as a change of the original; see tree.copy.
func (l Layer) Copy() Layer {
	l.live = l.live.copy()
	l.dead = l.dead.copy()
	l.replaced = l.replaced.copy()
	return l
}

// Find returns the entry of an existing or deleted key, or nil.
func (l *Layer) Find(key string) *Entry {
	if e := l.live.get(key); e != nil {
		return e
	}
	return l.dead.get(key)
}

// Existing returns the entry of a key whose last change in the layer is a put, or nil.
func (l *Layer) Existing(key string) *Entry { return l.live.get(key) }

// HasDeleted reports whether the last change of a key in the layer is a delete.
func (l *Layer) HasDeleted(key string) bool { return l.dead.get(key) != nil }

// CountExisting returns the number of keys in iv whose last change in the layer is a put.
func (l *Layer) CountExisting(iv Interval) int { return l.live.count(iv) }

// AscendExisting calls visit for the keys that CountExisting counts, in order, until it returns
// false.
func (l *Layer) AscendExisting(iv Interval, visit func(*Entry) bool) { l.live.ascend(iv, visit) }

// Keys returns the number of existing and deleted keys.
func (l *Layer) Keys() int { return l.live.Len() + l.dead.Len() }

// Put adds the entry of a put, and sets its history. It returns the previous entry of the key in
// this layer, which may be a tombstone, or nil. After nil, the caller must call MarkReplaced if
// the key exists in a lower layer.
func (l *Layer) Put(e *Entry, lease int64) (previous *Entry) {
	// One search both inserts e and finds the old entry. Completing e afterward is safe, because
	// readers cannot see it before its writer commits.
	old := l.live.set(e)
	if old != nil {
		e.more = old.withOlder(lease)
		return old
	}
	if deleted := l.dead.get(e.Key); deleted != nil {
		e.Key = deleted.Key // the garbage queue refers to that copy
		e.more = deleted.withOlder(lease)
		l.dead.remove(deleted.Key)
		return deleted
	}
	if lease != 0 {
		e.more = &history{lease: lease}
	}
	l.KeyBytes += int64(len(e.Key))
	return nil
}

// MarkReplaced records that the key of e existed before the layer's first revision.
func (l *Layer) MarkReplaced(e *Entry) { l.replaced.set(e) }

// Delete adds and returns the tombstone of an existing key, whose entry may be in any layer.
func (l *Layer) Delete(old *Entry, rev record.Revision) *Entry {
	if assert.Enabled() {
		assert.That(!old.Dead() && old.Revision().Less(rev), "key %q exists before %+v", old.Key,
			rev)
	}
	e := &Entry{Key: old.Key, Main: rev.Main, Sub: rev.Sub, sized: deadBit}
	inLayer := l.live.remove(old.Key) != nil
	if inLayer {
		e.more = old.withOlder(0)
	} else { // the key is new to this layer
		l.KeyBytes += int64(len(e.Key))
		l.MarkReplaced(e)
	}
	l.dead.set(e)
	return e
}

// Weight returns the effect of the changes on the number of existing keys.
func (l *Layer) Weight() int64 { return int64(l.live.Len() - l.replaced.Len()) }

// weightAt is like Weight, for the keys in iv and the changes up to a revision.
func (l *Layer) weightAt(iv Interval, at int64) int64 {
	// Start from the latest revision, which the trees count without visiting their keys. Then
	// correct that for each key that has changed since.
	weight := int64(l.live.count(iv) - l.replaced.count(iv))
	undo := func(e *Entry) bool {
		// If all changes in this layer are later, the key was as the lower layers have it.
		existed := e.ExistedAt(at) || (!e.reaches(at) && l.replaced.get(e.Key) != nil)
		if existed {
			weight++
		}
		if !e.Dead() {
			weight--
		}
		return true
	}
	// These may also visit unchanged keys, for which the two corrections cancel out.
	l.live.ascendChanged(iv, at+1, undo)
	l.dead.ascendChanged(iv, at+1, undo)
	return weight
}

// EntryBytes estimates the memory of the entries, without their older revisions.
func (l *Layer) EntryBytes() int64 {
	return int64(l.Keys())*KeyOverheadBytes + l.KeyBytes
}

// FrozenLayer is a layer that no longer changes, because Spill is writing it to disk.
type FrozenLayer struct {
	Layer
	// Horizon is its last revision.
	Horizon int64
	// Garbage is the number of items at the front of the garbage queues that its changes added.
	Garbage int
}
