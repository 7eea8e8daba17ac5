package raftlog

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// windowBytes is the maximum size of a read that covers several entries. Reading small entries one
// at a time takes about twenty times as long as decoding them, and blocks the leader's event loop.
const windowBytes = 128 << 10

// window is a contiguous part of a segment that has been read into memory.
type window struct {
	seg     *segment
	from    int64         // the offset of buf in seg
	buf     []byte        // shared with the entries decoded from it
	entries []storedEntry // preallocated for the entries not yet decoded
}

// has reports whether the whole record at loc of segment s lies within the window.
func (w *window) has(s *segment, loc location) bool {
	return w.seg == s && int64(loc.offset) >= w.from &&
		int64(loc.offset)+int64(loc.size) <= w.from+int64(len(w.buf))
}

// bytesOf returns the record at loc, which must lie within the window.
func (w *window) bytesOf(loc location) []byte {
	at := int64(loc.offset) - w.from
	return w.buf[at : at+int64(loc.size)]
}

// fill reads the first of locs, along with the following records that lie within windowBytes in the
// same segment. segments[i] is the segment of locs[i]. The read includes any other records
// between them, such as hard states and replaced entries.
func (w *window) fill(segments []*segment, locs []location) error {
	s := segments[0]
	first := locs[0]
	limit := first.offset + windowBytes
	count := 1 // the first record is read whatever its size
	for count < len(locs) && segments[count] == s && locs[count].end() <= limit {
		count++
	}
	w.seg = s
	w.from = int64(first.offset)
	// Neither slice is reused, because the entries that were returned point into them.
	w.buf = make([]byte, locs[count-1].end()-first.offset)
	w.entries = make([]storedEntry, count)
	n, err := diskerr.Reread(func() (int, error) { return s.file.ReadAt(w.buf, w.from) })
	if readFailed(n, len(w.buf), err) {
		return fmt.Errorf("%w: read %s at offset %d: %w", ErrDamaged, s.path, w.from, err)
	}
	return nil
}

// takeEntry verifies the entry at loc, which must lie within the window, and decodes it into the
// next of w.entries.
func (w *window) takeEntry(loc location, index uint64) (*raftpb.Entry, error) {
	s := w.seg
	r, ok := decodeRecord(w.bytesOf(loc), s.seed, int64(loc.offset))
	if !ok || r.typ != typeEntry {
		return nil, s.entryMismatch(loc, index)
	}
	h, ok := decodeEntry(r.payload)
	// A valid checksum is not enough: after a lost write, the disk can return a record that an
	// earlier boot left at the same offset.
	if !ok || h.index != index || h.term != loc.term {
		return nil, s.entryMismatch(loc, index)
	}
	e := &w.entries[0]
	w.entries = w.entries[1:]
	return e.set(h), nil
}

func (s *segment) entryMismatch(loc location, index uint64) error {
	return corruptionError(s.path, int64(loc.offset), "entry %d does not match what was written",
		index)
}
