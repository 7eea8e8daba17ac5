package raftlog

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// errDropped ends the scrub of a segment that has been truncated since the scrub began.
var errDropped = errors.New("the segment is no longer part of the log")

// Scrub reads every record from the disk and verifies its checksum. It returns ErrDamaged if a
// segment is corrupt, unreadable or missing, and leaves the log usable. pace, unless nil, is called
// with the size of each read. It may block, and its error ends the scrub.
func (l *Log) Scrub(pace func(bytes int) error) error {
	l.viewMu.RLock()
	segments := slices.Clone(l.segments)
	l.viewMu.RUnlock()
	r := &disk.UncachedReader{FS: l.opts.FS, Pace: pace}
	for _, s := range segments {
		l.viewMu.RLock()
		end := s.usedBytes
		l.viewMu.RUnlock()
		// Records are only added, so the part before end is stable while the log is in use.
		var path string // as of the last read, for the error
		r.Reset("")     // discards the buffered part of the previous segment; Guard sets the path
		// The lock is held for one read at a time, so that a paced scrub does not delay a
		// truncation.
		r.Guard = func(read func() error) error {
			l.filesMu.RLock()
			defer l.filesMu.RUnlock()
			if s.file == nil {
				return errDropped
			}
			path = s.path // it may have been renamed since the last read
			r.Reset(path)
			return read()
		}
		at, err := s.verify(r, end)
		if err == nil || errors.Is(err, errDropped) {
			continue
		}
		if cause := r.Interrupted(); cause != nil {
			return cause // an error from pace, or a lack of resources, is no corruption
		}
		return corruptionError(path, at, "%v", err)
	}
	return nil
}

// verify checks the header and the records before end, and returns the offset of the first problem.
func (s *segment) verify(r io.ReaderAt, end int64) (int64, error) {
	b := make([]byte, segmentHeaderSize)
	if _, err := r.ReadAt(b, 0); err != nil {
		return 0, err
	}
	if _, ok := decodeSegmentHeader(b); !ok {
		return 0, errors.New("segment header checksum mismatch")
	}
	at := int64(segmentHeaderSize)
	for ; at < end; at += int64(len(b)) {
		if _, err := r.ReadAt(b[:recordHeaderSize], at); err != nil {
			return at, err
		}
		// The length is not verified yet, and must not cause a huge allocation. If the limits cut
		// the record short, decodeRecord rejects it.
		payload := min(binary.LittleEndian.Uint32(b[recordLengthAt:]), maxPayloadBytes)
		size := int(min(recordBytes(int(payload)), end-at))
		b = slices.Grow(b[:0], size)[:size]
		if _, err := r.ReadAt(b, at); err != nil {
			return at, err
		}
		if _, ok := decodeRecord(b, s.seed, at); !ok {
			return at, errors.New("record does not match what was written")
		}
	}
	_, err := r.ReadAt(b[:1], s.sizeBytes-1) // Open also rejects a truncated file
	return at, err
}
