package raftlog

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/group"
)

// HardState returns a copy of the last appended hard state, or nil if there is none.
func (l *Log) HardState() *raftpb.HardState {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	h := l.table.hard
	if h == (hardState{}) {
		return nil
	}
	return &raftpb.HardState{Term: &h.term, Vote: &h.vote, Commit: &h.commit}
}

// Snapshot returns the last snapshot record.
func (l *Log) Snapshot() Snapshot {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	return Snapshot{
		Index: group.Index(l.table.snapshot.index), Term: group.Term(l.table.snapshot.term),
	}
}

// FirstIndex returns the index of the first available entry, or LastIndex+1 if the log is empty.
func (l *Log) FirstIndex() (uint64, error) {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	return l.table.floor.index + 1, nil
}

// LastIndex returns the index of the last entry, or FirstIndex-1 if the log is empty.
func (l *Log) LastIndex() (uint64, error) {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	return l.table.last().index, nil
}

// Term returns the term of entry i, which must be in the range [FirstIndex-1, LastIndex]. It
// returns raft.ErrCompacted for a lower index and raft.ErrUnavailable for a higher one.
func (l *Log) Term(i uint64) (uint64, error) {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	if term, ok := l.table.term(i); ok {
		return term, nil
	}
	if i < l.table.floor.index {
		return 0, raft.ErrCompacted
	}
	return 0, raft.ErrUnavailable
}

// Entries returns the entries in the range [lo, hi). maxSize limits their total encoded size, but
// at least one entry is returned if the range is not empty. The caller owns the slice but must not
// modify the entries.
//
// Entries returns raft.ErrCompacted if lo < FirstIndex, raft.ErrUnavailable if hi > LastIndex+1 or
// lo > hi, ErrDamaged if an entry is corrupt or unreadable, and ErrClosed after Close.
func (l *Log) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	// The files stay open while they are read, even if the log is truncated meanwhile.
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()
	old, segments, recent, err := l.locate(lo, hi, maxSize)
	if err != nil {
		return nil, err
	}
	out := make([]*raftpb.Entry, 0, len(old)+len(recent))
	var size uint64 // as Raft computes it
	var w window
	for i, loc := range old {
		index := lo + uint64(i)
		if !w.has(segments[i], loc) {
			if err := w.fill(segments[i:], old[i:]); err != nil {
				return nil, err
			}
		}
		e, err := w.takeEntry(loc, index)
		if err != nil {
			return nil, fmt.Errorf("read entry %d: %w", index, err)
		}
		size += uint64(proto.Size(e))
		if exceedsLimit(size, maxSize, len(out)) {
			return out, nil
		}
		out = append(out, e)
	}
	for _, e := range recent {
		size += uint64(proto.Size(e))
		if exceedsLimit(size, maxSize, len(out)) {
			return out, nil
		}
		out = append(out, e)
	}
	return out, nil
}

// exceedsLimit reports whether an entry that brings the total to size must be omitted after count
// earlier entries. The first entry is never omitted.
func exceedsLimit(size, maxSize uint64, count int) bool { return size > maxSize && count > 0 }

// locate splits [lo, hi) into the entries that must be read from disk, with their segments, and the
// cached entries that follow them. The slices are copies and cover at least maxSize bytes, if the
// range does, so that the caller can read from disk without holding viewMu.
func (l *Log) locate(
	lo, hi, maxSize uint64,
) (old []location, segments []*segment, recent []*raftpb.Entry, err error) {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	closed := len(l.segments) == 0 || l.segments[0].file == nil
	if closed {
		return nil, nil, nil, fmt.Errorf("entries %d to %d: %w", lo, hi, ErrClosed)
	}
	t := &l.table
	if lo <= t.floor.index {
		return nil, nil, nil, raft.ErrCompacted
	}
	if hi > t.last().index+1 || lo > hi {
		return nil, nil, nil, raft.ErrUnavailable
	}
	recentFrom := t.last().index + 1 - uint64(len(t.recent)) // the first cached entry
	// size is a lower bound on the size that Raft computes, so that no entry that fits is omitted.
	var size uint64
	i := lo
	for ; i < min(hi, recentFrom) && size <= maxSize; i++ {
		loc := t.locationOf(i)
		size += loc.minDataBytes()
		old = append(old, loc)
		segments = append(segments, l.segments[loc.seq-l.segments[0].seq])
	}
	for ; i < hi && size <= maxSize; i++ {
		e := t.recent[i-recentFrom]
		size += uint64(len(e.GetData()))
		recent = append(recent, e)
	}
	return old, segments, recent, nil
}
