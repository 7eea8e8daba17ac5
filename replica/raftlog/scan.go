package raftlog

import (
	"bytes"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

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
	if n, err := f.ReadAt(buf, 0); err != nil && (err != io.EOF || int64(n) < size) { //nolint:errorlint // ReadAt's contract
		return segmentHeader{}, nil, fmt.Errorf("read segment %s: %w", path, err)
	}
	h, ok := decodeSegmentHeader(buf)
	switch {
	case !ok || h.version == 0:
		return h, nil, corruptionError(path, 0, "segment header checksum mismatch")
	case h.version > formatVersion:
		return h, nil,
			fmt.Errorf("%w: %s at offset 8: format version is %d, this binary supports up to %d; "+
				"%s",
				ErrNewerFormat, path, h.version, formatVersion, adviceNewer)
	case identity != nil && h.identity != *identity:
		return h, nil,
			fmt.Errorf("%w: %s at offset 16: found cluster %x member %v, expected cluster %x "+
				"member %v; %s",
				ErrForeign, path, h.identity.Cluster, h.identity.Member, identity.Cluster,
				identity.Member, adviceForeign)
	case h.seq != seq:
		return h, nil, corruptionError(path, 32,
			"file name does not match sequence number %x in the header", h.seq)
	case h.sizeBytes > size:
		return h, nil, corruptionError(path, size, "file is truncated: expected %d bytes",
			h.sizeBytes)
	case h.sizeBytes < segmentHeaderSize+recordHeaderSize ||
		h.sizeBytes > maxSegmentSizeBytes+maxPayloadBytes+4096:
		return h, nil, corruptionError(path, 40, "invalid segment size %d", h.sizeBytes)
	}
	return h, buf[:h.sizeBytes], nil
}

// tail describes the end of a segment's records, as found by a scan.
type tail struct {
	offset  int64 // end of the last record
	closed  bool  // the last record is an end record
	proven  int64 // bytes below this offset are known to have been synced
	dropped int   // valid but unreachable records after offset, left by a torn write
}

// scanSegment calls visit for each record of a segment until it reaches an offset without a valid
// record. It returns ErrDamaged if there is proof that durable records existed at that offset.
// followed is set if a later segment exists, which proves that this one was synced in full. boot is
// the boot number of the preceding record; a record with a lower one is the remnant of an earlier
// torn write.
func scanSegment(
	path string, data []byte, seed uint32, boot uint64, followed bool, visit func(record) error,
) (tail, error) {
	t := tail{offset: segmentHeaderSize, proven: segmentHeaderSize + recordHeaderSize}
	for !t.closed {
		r, ok := decodeRecord(data[t.offset:], seed, t.offset)
		if !ok || r.boot < boot {
			break
		}
		t.proven = max(t.proven, r.syncedTo)
		if err := visit(r); err != nil {
			return t, err
		}
		if r.typ == typeMark {
			break
		}
		boot, t.offset, t.closed = r.boot, r.end(), r.typ == typeEnd
	}
	if t.closed {
		return t, nil
	}
	if followed {
		return t, corruptionError(path, t.offset,
			"invalid record in a segment that is not the last")
	}
	t.search(data, seed, boot)
	if t.offset < t.proven {
		return t, corruptionError(path, t.offset,
			"invalid record in data that was synced up to offset %d",
			t.proven)
	}
	return t, nil
}

// search scans the rest of the segment for valid records that show how far it was synced. Such
// evidence never becomes stale, even if it comes from an earlier boot, because synced bytes are
// never changed.
func (t *tail) search(data []byte, seed uint32, boot uint64) {
	const page = 4096
	for at := t.offset + recordAlign; at+recordHeaderSize <= int64(len(data)); at += recordAlign {
		if data[at+8] == 0 {
			if bytes.HasPrefix(data[at:], blank[:page]) { // skip zeroed pages quickly
				at += page - recordHeaderSize
			}
			continue
		}
		r, ok := decodeRecord(data[at:], seed, at)
		if !ok {
			continue
		}
		t.proven = max(t.proven, r.syncedTo)
		if r.boot >= boot && r.typ != typeMark {
			t.dropped++
		}
		at = r.end() - recordAlign
	}
}
