package raftlog

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// location is the position of an entry's record on disk.
type location struct {
	seq    uint64 // segment sequence number
	offset uint32 // of the record in the segment
	size   uint32 // size of the whole record
	term   uint64 // of the entry, so that Term needs no read
}

// end returns the offset just past the record.
func (loc location) end() uint32 { return loc.offset + loc.size }

// minDataBytes returns a lower bound on the length of the entry's data.
func (loc location) minDataBytes() uint64 {
	const maxOverhead = recordHeaderSize + maxEntryHeaderBytes + recordAlign
	return uint64(max(int(loc.size)-maxOverhead, 0))
}

// table is the in-memory index of the log, with a cache of the most recent entries. Replay and
// Append update it through the same operations. It does no I/O and no locking.
//
//	         floor = base                              last
//	... dropped ]  [ ------------- locs ------------------ ]
//	                                     [ ---- recent --- ]
type table struct {
	hard     hardState
	snapshot entryID // the last snapshot record
	// floor is the entry just before the first one. It is set by the most recent snapshot record or
	// truncation.
	floor entryID
	// base is the entry just before locs[0]. It equals floor, except during a replay whose segments
	// start after the floor. In that case base.index >= floor.index, the entries in between are no
	// longer on disk, and base.term is zero if it is unknown.
	base entryID
	// locs has the locations of entries base+1, base+2, ... Invariant: they ascend, because an
	// entry is written after its predecessor.
	locs []location

	recent         []*raftpb.Entry // the last len(recent) entries of the log
	recentBytes    int64           // their encoded size
	maxRecentBytes int64           // the newest entry may exceed this limit
}

// last returns the last entry, or base if there is none.
func (t *table) last() entryID {
	if n := len(t.locs); n > 0 {
		return entryID{t.base.index + uint64(n), t.locs[n-1].term}
	}
	return t.base
}

// term returns the term of the entry at index, or false if it is unknown.
func (t *table) term(index uint64) (uint64, bool) {
	if index == t.floor.index {
		return t.floor.term, true
	}
	if index <= t.base.index || index > t.base.index+uint64(len(t.locs)) {
		return 0, false
	}
	return t.locationOf(index).term, true
}

// locationOf requires base.index < index <= last().index.
func (t *table) locationOf(index uint64) location { return t.locs[index-t.base.index-1] }

// cut drops everything at or above index.
func (t *table) cut(index uint64) {
	switch {
	case index <= t.floor.index:
		// The floor stays, because the state machine covers it.
		t.locs = t.locs[:0]
		t.base = t.floor
	case index <= t.base.index:
		// Only in a replay: the new last entry was in a deleted segment, so its term is unknown
		// unless it is the floor.
		t.locs = t.locs[:0]
		t.base = entryID{index: index - 1}
		if t.base.index == t.floor.index {
			t.base = t.floor
		}
	default:
		kept := min(index-t.base.index-1, uint64(len(t.locs))) // the entries below index
		t.locs = t.locs[:kept]
	}
	for n := len(t.recent) - 1; n >= 0 && t.recent[n].GetIndex() >= index; n-- {
		t.recentBytes -= int64(proto.Size(t.recent[n]))
		t.recent[n] = nil
		t.recent = t.recent[:n]
	}
}

// put appends an entry, first dropping all entries at or above its index. That applies even if
// index is at or below the floor (invariant R5), in which case the entry itself is not kept. If e
// is nil, the entry is not cached.
func (t *table) put(index uint64, loc location, e *raftpb.Entry) {
	t.cut(index)
	if index <= t.floor.index {
		return
	}
	t.locs = append(t.locs, loc)
	if e == nil {
		return
	}
	t.recent = append(t.recent, e)
	t.recentBytes += int64(proto.Size(e))
	t.evict()
}

// evict drops the oldest cached entries until the cache fits its budget. The newest entry is always
// kept.
func (t *table) evict() {
	for t.recentBytes > t.maxRecentBytes && len(t.recent) > 1 {
		t.evictOldest()
	}
}

// evictOldest drops the first cached entry, which must exist.
func (t *table) evictOldest() {
	t.recentBytes -= int64(proto.Size(t.recent[0]))
	t.recent[0] = nil // the backing array must not retain the entry
	t.recent = t.recent[1:]
}

// evictThrough drops the cached entries up to and including index. The newest entry is always kept.
func (t *table) evictThrough(index uint64) {
	before := len(t.recent)
	for len(t.recent) > 1 && t.recent[0].GetIndex() <= index {
		t.evictOldest()
	}
	if before > 1 && len(t.recent) == 1 {
		t.recent = slices.Clone(t.recent) // release the old backing array
	}
}

// raise moves the start of the log forward, dropping the entries up to and including floor.
func (t *table) raise(floor entryID) {
	t.floor = floor
	if floor.index < t.base.index {
		return // only in a replay: the dropped entries were in deleted segments
	}
	gone := min(floor.index-t.base.index, uint64(len(t.locs))) // the entries up to floor
	t.locs = slices.Delete(t.locs, 0, int(gone))
	t.base = floor
	for len(t.recent) > 0 && t.recent[0].GetIndex() <= floor.index {
		t.evictOldest()
	}
}

// applySnapshot applies a snapshot record.
func (t *table) applySnapshot(s snapshotRecord) {
	t.snapshot = s.at
	if s.keep {
		t.raise(s.at)
		return
	}
	t.locs = t.locs[:0]
	t.recent = nil
	t.recentBytes = 0
	t.floor = s.at
	t.base = s.at
}

// checkpoint returns the table's state without the entries.
func (t *table) checkpoint(lowSeq uint64) checkpoint {
	return checkpoint{
		hard: t.hard, snapshot: t.snapshot, floor: t.floor, last: t.last(), lowSeq: lowSeq,
	}
}

// assertValid checks the table of an open log whose segments are lowSeq to highSeq. It visits every
// entry, so it requires assert.Enabled.
func (t *table) assertValid(lowSeq, highSeq uint64) {
	assert.That(t.base == t.floor, "the entries start after the floor %v, not %v", t.floor, t.base)
	previous := location{seq: lowSeq}
	for i, loc := range t.locs {
		laterInSegment := loc.seq == previous.seq && loc.offset >= previous.end()
		ascends := loc.seq > previous.seq || laterInSegment
		index := t.base.index + 1 + uint64(i)
		assert.That(ascends, "entry %d at %+v lies after %+v", index, loc, previous)
		assert.That(loc.seq <= highSeq, "entry %d at %+v is in a segment up to %d",
			index, loc, highSeq)
		previous = loc
	}
	first := t.last().index + 1 - uint64(len(t.recent))
	for i, e := range t.recent {
		index := first + uint64(i)
		term, ok := t.term(index)
		assert.That(ok, "the cached entry %d is in the log", index)
		assert.That(e.GetIndex() == index, "the cache has entry %d, not %d", index, e.GetIndex())
		assert.That(e.GetTerm() == term, "the cached entry %d has term %d, not %d",
			index, term, e.GetTerm())
	}
}
