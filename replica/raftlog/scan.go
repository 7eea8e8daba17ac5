package raftlog

import (
	"bytes"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// maxStoredSegmentBytes bounds the size in a segment header. It is generous: a segment exceeds
// maxSegmentSizeBytes only to hold one entry, besides its header, checkpoint and end record.
const maxStoredSegmentBytes = maxSegmentSizeBytes + maxPayloadBytes + 4096

// readSegment returns a segment's header and entire contents, reusing buf if it is large enough. A
// nil identity accepts any log.
func readSegment(
	f vfs.File, path string, seq uint64, identity *Identity, buf []byte,
) (segmentHeader, []byte, error) {
	info, err := f.Stat()
	if err != nil {
		return segmentHeader{}, nil, fmt.Errorf("stat segment %s: %w", path, err)
	}
	size := info.Size()
	if size < segmentHeaderSize {
		return segmentHeader{}, nil, corruptionError(path, size, "segment header is truncated")
	}
	if int64(cap(buf)) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	n, err := f.ReadAt(buf, 0)
	if readFailed(n, len(buf), err) {
		return segmentHeader{}, nil, fmt.Errorf("read segment %s: %w", path, err)
	}
	h, ok := decodeSegmentHeader(buf)
	if !ok || h.version == 0 { // format versions start at 1
		return h, nil, corruptionError(path, 0, "segment header checksum mismatch")
	}
	if err := h.check(path, seq, identity, size); err != nil {
		return h, nil, err
	}
	// A file may be longer than its header states. The excess is not part of the segment.
	return h, buf[:h.sizeBytes], nil
}

// readFailed reports whether a ReadAt of want bytes has failed. A complete read that ends at the
// end of the file may return io.EOF.
func readFailed(n, want int, err error) bool {
	return err != nil && (err != io.EOF || n < want) //nolint:errorlint // ReadAt's contract
}

// check compares a header with the file in which it was found. The version comes first, because
// the other fields may have another meaning in a newer format.
func (h segmentHeader) check(path string, seq uint64, identity *Identity, fileBytes int64) error {
	switch {
	case h.version > formatVersion:
		return fmt.Errorf("%w: %s at offset %d: format version is %d, this binary supports up "+
			"to %d; %s", ErrNewerFormat, path, headerVersionAt, h.version, formatVersion,
			adviceNewer)
	case identity != nil && h.identity != *identity:
		return fmt.Errorf("%w: %s at offset %d: found cluster %x member %v, expected cluster %x "+
			"member %v; %s", ErrForeign, path, headerClusterAt, h.identity.Cluster,
			h.identity.Member, identity.Cluster, identity.Member, adviceForeign)
	case h.seq != seq:
		return corruptionError(path, headerSeqAt,
			"file name does not match sequence number %x in the header", h.seq)
	case h.sizeBytes > fileBytes:
		// The file was durable at its full size before it got its name, so no crash shortens it.
		return corruptionError(path, fileBytes, "file is truncated: expected %d bytes", h.sizeBytes)
	case h.sizeBytes < segmentHeaderSize+recordHeaderSize || h.sizeBytes > maxStoredSegmentBytes:
		return corruptionError(path, headerSizeAt, "invalid segment size %d", h.sizeBytes)
	}
	return nil
}

// tail describes the end of a segment's records, as found by a scan.
type tail struct {
	offset         int64 // end of the last record
	closed         bool  // the last record is an end record
	provenTo       int64 // bytes below this offset are known to have been synced
	droppedRecords int   // valid but unreachable records after offset, left by a torn write
}

// scanSegment calls visit for each record of a segment until it reaches an offset without a valid
// record. It returns ErrDamaged if there is proof that durable records existed at that offset.
// followed is set if a later segment exists, which proves that this one was synced in full. boot is
// the boot number of the preceding record; a record with a lower one is the remnant of an earlier
// torn write.
func scanSegment(
	path string, data []byte, seed uint32, boot uint64, followed bool, visit func(record) error,
) (tail, error) {
	// The checkpoint was durable before the segment got its name, so it is never a torn write.
	t := tail{offset: segmentHeaderSize, provenTo: segmentHeaderSize + recordHeaderSize}
	for !t.closed {
		r, ok := decodeRecord(data[t.offset:], seed, t.offset)
		if !ok || r.boot < boot {
			break
		}
		t.provenTo = max(t.provenTo, r.syncedTo)
		if err := visit(r); err != nil {
			return t, err
		}
		if r.typ == typeMark {
			break // the next write starts at the mark, so the offset stays before it
		}
		boot = r.boot
		t.offset = r.end()
		t.closed = r.typ == typeEnd
	}
	if t.closed {
		return t, nil
	}
	if followed {
		return t, corruptionError(path, t.offset,
			"invalid record in a segment that is not the last")
	}
	// The records end here. That is harmless only if nothing at this offset was ever synced:
	// truncating synced records would revoke a vote or an acknowledgment.
	t.search(data, seed, boot)
	if t.offset < t.provenTo {
		return t, corruptionError(path, t.offset,
			"invalid record in data that was synced up to offset %d", t.provenTo)
	}
	return t, nil
}

// search scans the rest of the segment for valid records that show how far it was synced. Such
// evidence never becomes stale, even if it comes from an earlier boot, because synced bytes are
// never changed.
func (t *tail) search(data []byte, seed uint32, boot uint64) {
	const page = 4096
	for at := t.offset + recordAlign; at+recordHeaderSize <= int64(len(data)); at += recordAlign {
		if data[at+recordTypeAt] == 0 {
			// Skip zeroed pages quickly. The scan resumes before the end of the page, because a
			// header may start there and have its type after the page.
			if bytes.HasPrefix(data[at:], blank[:page]) {
				at += page - recordHeaderSize
			}
			continue
		}
		r, ok := decodeRecord(data[at:], seed, at)
		if !ok {
			continue
		}
		t.provenTo = max(t.provenTo, r.syncedTo)
		// An earlier Open has reported the remnants of earlier boots, and a mark is no data.
		if r.boot >= boot && r.typ != typeMark {
			t.droppedRecords++
		}
		at = r.end() - recordAlign // the loop adds recordAlign
	}
}
