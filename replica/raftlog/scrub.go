package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/uncached"
	"github.com/kvorum/kvorum/replica/group"
)

// errDropped ends the scrub of a segment that has been truncated since the scrub began.
var errDropped = errors.New("the segment is no longer part of the log")

// Scrub reads every record from the disk and verifies its checksum. It returns ErrDamaged if a
// segment is corrupt, unreadable or missing, and leaves the log usable. pace, unless nil, is called
// with the size of each read. It may block, and its error ends the scrub.
func (l *Log) Scrub(pace func(bytes int) error) error {
	l.view.RLock()
	segments := slices.Clone(l.segments)
	l.view.RUnlock()
	r := &uncached.Reader{FS: l.opts.FS, Pace: pace}
	for _, s := range segments {
		l.view.RLock()
		end := s.usedBytes
		l.view.RUnlock()
		var path string
		r.Reset(path)
		r.Guard = func(read func() error) error {
			l.files.RLock()
			defer l.files.RUnlock()
			if s.file == nil {
				return errDropped
			}
			path = s.path // it may have been renamed since the last read
			r.Reset(path)
			return read()
		}
		if at, err := s.verify(r, end); err != nil && !errors.Is(err, errDropped) {
			return cmp.Or(r.Interrupted(), corruptionError(path, at, "%v", err))
		}
	}
	return nil
}

// LastTruncated returns the last entry that the closed log in dir is known to have dropped.
func LastTruncated(fs vfs.FS, dir string) (index group.Index) {
	_ = Inspect(fs, dir, func(r Record) error { // Open reports any error
		if r.Type == "truncate" {
			index = group.Index(r.Index)
		}
		return nil
	})
	return index
}

// verify checks the header and the records before end, and returns the offset of the first problem.
func (s *segment) verify(r io.ReaderAt, end int64) (at int64, err error) {
	b := make([]byte, segmentHeaderSize)
	if _, err := r.ReadAt(b, 0); err != nil {
		return 0, err
	}
	if _, ok := decodeSegmentHeader(b); !ok {
		return 0, errors.New("segment header checksum mismatch")
	}
	for at = segmentHeaderSize; at < end; at += int64(len(b)) {
		if _, err := r.ReadAt(b[:recordHeaderSize], at); err != nil {
			return at, err
		}
		payload := min(binary.LittleEndian.Uint32(b[4:]), maxPayloadBytes)
		size := int(min(recordBytes(int(payload)), end-at))
		b = slices.Grow(b[:0], size)[:size]
		if _, err := r.ReadAt(b, at); err != nil {
			return at, err
		}
		if _, ok := decodeRecord(b, s.seed, at); !ok {
			return at, errors.New("record does not match what was written")
		}
	}
	_, err = r.ReadAt(b[:1], s.sizeBytes-1) // Open also rejects a truncated file
	return at, err
}
