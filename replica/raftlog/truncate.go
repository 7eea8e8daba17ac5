package raftlog

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// TruncateBelow discards the entries below first, which becomes FirstIndex, and frees the segments
// that are no longer needed. It does nothing if first <= FirstIndex, and returns ErrRefused if
// first > LastIndex+1. Like Append, it can return ErrBroken.
func (l *Log) TruncateBelow(first group.Index) error {
	if l.broken != nil {
		return fmt.Errorf("truncate below %d: %w", first, l.broken)
	}
	if uint64(first) <= l.table.floor.index+1 {
		return nil
	}
	floorIndex := uint64(first) - 1
	term, ok := l.table.term(floorIndex)
	if !ok {
		return fmt.Errorf("truncate below %d: %w: the last entry is %d", first, ErrRefused,
			l.table.last().index)
	}
	if err := l.truncate(entryID{floorIndex, term}); err != nil {
		return l.fail(fmt.Sprintf("truncate below %d", first), err)
	}
	return nil
}

// RemoveFreeSegments deletes the truncated segments that were kept for reuse, so that other writers
// can use their disk space. Like Append, it can return ErrBroken.
func (l *Log) RemoveFreeSegments() error {
	if l.broken != nil {
		return fmt.Errorf("remove free segments: %w", l.broken)
	}
	for _, name := range l.free {
		if err := l.opts.FS.Remove(l.opts.FS.PathJoin(l.opts.Dir, name)); err != nil {
			return l.fail("remove free segment "+name, err)
		}
	}
	l.free = nil
	return nil
}

// Forget evicts the entries up to index from the cache. They remain readable from disk. Call it
// when the entries are unlikely to be read again. It is safe to call at any time.
func (l *Log) Forget(index group.Index) {
	l.viewMu.Lock()
	defer l.viewMu.Unlock()
	l.table.evictThrough(uint64(index))
}

// truncate writes the record, then hides the entries from readers, and only then removes segments.
// Neither a replay nor a reader can therefore need a segment that is gone.
func (l *Log) truncate(floor entryID) error {
	l.buf = l.buf[:0]
	l.pending = l.pending[:0]
	if err := l.ensureSpace(maxControlPayloadBytes); err != nil {
		return err
	}
	lowSeq := l.lowSeqAt(floor.index + 1)
	if lowSeq < l.lowSeq { // replay would report the record as corruption
		return assert.Failed("entry %d is in segment %d or a later one, not in %d",
			floor.index+1, l.lowSeq, lowSeq)
	}
	start := len(l.buf)
	l.begin()
	l.buf = truncation{floor: floor, lowSeq: lowSeq}.append(l.buf)
	l.finish(start, typeTruncate)
	// Sync only if segments will be removed. Otherwise it is harmless if a crash undoes the
	// truncation.
	freesSegments := lowSeq > l.segments[0].seq
	if err := l.flush(freesSegments); err != nil {
		return err
	}
	l.lowSeq = lowSeq
	l.viewMu.Lock()
	l.table.raise(floor)
	if assert.Enabled() {
		l.table.assertValid(lowSeq, l.current().seq)
	}
	l.viewMu.Unlock()
	return l.dropSegments()
}

// lowSeqAt returns the oldest segment that is needed if the log starts at index first.
func (l *Log) lowSeqAt(first uint64) uint64 {
	t := &l.table
	if first > t.last().index {
		return l.current().seq
	}
	return t.locationOf(first).seq // later entries are never in an earlier segment
}

// dropSegments removes the segments below lowSeq, keeping some for reuse. It proceeds oldest first
// and syncs the directory after each one, so that a crash never leaves a gap in the sequence.
func (l *Log) dropSegments() error {
	fs := l.opts.FS
	dir := l.opts.Dir
	for l.segments[0].seq < l.lowSeq {
		// If a crash lost the truncate record, Open would report the segment as missing.
		if !l.isDurable() {
			return l.notDurable("before a segment is removed")
		}
		s := l.segments[0]
		if err := l.closeOldest(s); err != nil {
			return err
		}
		recycle := len(l.free) < maxFreeSegments && s.sizeBytes == l.opts.SegmentSizeBytes
		if recycle {
			name := fmt.Sprintf("%016x%s", s.seq, freeSuffix)
			if err := fs.Rename(s.path, fs.PathJoin(dir, name)); err != nil {
				return fmt.Errorf("recycle segment %s: %w", s.path, err)
			}
			l.free = append(l.free, name)
		} else if err := fs.Remove(s.path); err != nil {
			return fmt.Errorf("remove segment %s: %w", s.path, err)
		}
		if err := disk.SyncDir(fs, dir); err != nil {
			return err
		}
	}
	return nil
}

// closeOldest waits for reads in progress, then unlists and closes s, the oldest segment.
func (l *Log) closeOldest(s *segment) error {
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	l.viewMu.Lock()
	l.segments = l.segments[1:]
	l.viewMu.Unlock()
	if err := s.close(); err != nil {
		return fmt.Errorf("close segment %s: %w", s.path, err)
	}
	return nil
}
