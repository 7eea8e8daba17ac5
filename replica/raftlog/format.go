package raftlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/kvorum/kvorum/replica/group"
)

const (
	segmentMagic      = "KVRMRLOG"
	formatVersion     = 1
	segmentHeaderSize = 64
	recordHeaderSize  = 24
	recordAlign       = 8
	// endRecordBytes is the size of an end record or a mark, neither of which has a payload.
	endRecordBytes = recordHeaderSize
	// maxPayloadBytes limits the payload of a record. Raft entries are far smaller, so a greater
	// length marks a record as invalid.
	maxPayloadBytes = 1 << 30
)

// The offsets of the fields in a segment header. doc.go draws both headers.
const (
	headerVersionAt = 8
	headerClusterAt = 16
	headerMemberAt  = 24
	headerSeqAt     = 32
	headerSizeAt    = 40
	headerCRCAt     = 60
)

// The offsets of the fields in a record header. The type and the 24 bits of the header's checksum
// share one 32-bit word.
const (
	recordCRCAt      = 0
	recordLengthAt   = 4
	recordTypeAt     = 8
	recordUnsyncedAt = 12
	recordBootAt     = 16

	typeBits      = 8
	headerSumMask = 1<<24 - 1
)

// recordType identifies the payload of a record.
type recordType uint8

const (
	// The numbers are stored. Zero is no type, so that zero-filled space holds no record.
	typeCheckpoint recordType = 1 + iota
	typeEntry
	typeHardState
	typeSnapshot
	typeTruncate
	typeBoot
	typeMark
	typeEnd
)

// String returns the name used in the format documentation and by Inspect.
func (t recordType) String() string {
	names := [...]string{
		"none", "checkpoint", "entry", "hardstate", "snapshot", "truncate", "boot", "mark", "end",
	}
	if int(t) < len(names) {
		return names[t]
	}
	return fmt.Sprintf("type%d", uint8(t))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segmentHeader is the first segmentHeaderSize bytes of a segment. Future formats must keep this
// layout, so that older versions can distinguish a newer format from corruption.
type segmentHeader struct {
	version   uint32
	identity  Identity
	seq       uint64 // must match the file name
	sizeBytes int64  // file size, fixed at creation
}

func (h segmentHeader) encode() []byte {
	b := make([]byte, 0, segmentHeaderSize)
	b = append(b, segmentMagic...)
	b = binary.LittleEndian.AppendUint32(b, h.version)
	b = binary.LittleEndian.AppendUint32(b, segmentHeaderSize)
	b = binary.LittleEndian.AppendUint64(b, h.identity.Cluster)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.identity.Member))
	b = binary.LittleEndian.AppendUint64(b, h.seq)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.sizeBytes))
	b = append(b, make([]byte, headerCRCAt-len(b))...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSegmentHeader returns false if b does not start with a valid header of any format version.
func decodeSegmentHeader(b []byte) (segmentHeader, bool) {
	if len(b) < segmentHeaderSize || string(b[:len(segmentMagic)]) != segmentMagic {
		return segmentHeader{}, false
	}
	stored := binary.LittleEndian.Uint32(b[headerCRCAt:])
	if crc32.Checksum(b[:headerCRCAt], castagnoli) != stored {
		return segmentHeader{}, false
	}
	var h segmentHeader
	h.version = binary.LittleEndian.Uint32(b[headerVersionAt:])
	h.identity.Cluster = binary.LittleEndian.Uint64(b[headerClusterAt:])
	h.identity.Member = group.MemberID(binary.LittleEndian.Uint64(b[headerMemberAt:]))
	h.seq = binary.LittleEndian.Uint64(b[headerSeqAt:])
	h.sizeBytes = int64(binary.LittleEndian.Uint64(b[headerSizeAt:]))
	return h, true
}

// salt returns the seed for the checksums of a segment's records. Records from another log or
// segment fail verification, so a recycled file need not be zeroed.
func salt(id Identity, seq uint64) uint32 {
	var b [24]byte
	binary.LittleEndian.PutUint64(b[0:], id.Cluster)
	binary.LittleEndian.PutUint64(b[8:], uint64(id.Member))
	binary.LittleEndian.PutUint64(b[16:], seq)
	return crc32.Checksum(b[:], castagnoli)
}

// record is one decoded record. The payload aliases the bytes it was decoded from.
type record struct {
	offset int64 // in the segment
	typ    recordType
	boot   uint64 // of the Log that wrote it
	// All bytes of the segment below syncedTo were durable when the record was written.
	syncedTo int64
	payload  []byte
}

// end returns the offset just past the record and its padding.
func (r record) end() int64 { return r.offset + recordBytes(len(r.payload)) }

// recordBytes returns the on-disk size of a record with an n-byte payload.
func recordBytes(n int) int64 {
	padded := (int64(n) + recordAlign - 1) / recordAlign * recordAlign
	return recordHeaderSize + padded
}

// zeros is a read-only source of padding.
var zeros [4096]byte

// beginRecord reserves space for a record header. The caller appends the payload and then calls
// finishRecord.
func beginRecord(b []byte) []byte { return append(b, zeros[:recordHeaderSize]...) }

// finishRecord pads the record that starts at b[start] and fills in its header. It ignores
// r.payload.
func finishRecord(b []byte, start int, seed uint32, r record) []byte {
	payloadBytes := len(b) - start - recordHeaderSize
	padding := int(recordBytes(payloadBytes)) - recordHeaderSize - payloadBytes
	b = append(b, zeros[:padding]...)
	h := b[start:]
	binary.LittleEndian.PutUint32(h[recordLengthAt:], uint32(payloadBytes))
	h[recordTypeAt] = byte(r.typ)
	binary.LittleEndian.PutUint32(h[recordUnsyncedAt:], uint32(r.offset-r.syncedTo))
	binary.LittleEndian.PutUint64(h[recordBootAt:], r.boot)
	sum := headerSum(h, seed, r.offset)
	binary.LittleEndian.PutUint32(h[recordTypeAt:], uint32(r.typ)|sum<<typeBits)
	crc := crc32.Update(sum, castagnoli, h[recordHeaderSize:])
	binary.LittleEndian.PutUint32(h[recordCRCAt:], crc)
	return b
}

// headerSum returns the checksum of a record's header fields and offset. Its low 24 bits are stored
// in the header, so that a search for records can reject garbage without checksumming a payload.
func headerSum(h []byte, seed uint32, offset int64) uint32 {
	// offset (8) | length (4) | type (1) | zeros in place of the sum (3) | unsynced (4) | boot (8)
	var b [28]byte
	binary.LittleEndian.PutUint64(b[0:], uint64(offset))
	copy(b[8:], h[recordLengthAt:recordTypeAt+1])
	copy(b[16:], h[recordUnsyncedAt:recordHeaderSize])
	return crc32.Update(seed, castagnoli, b[:])
}

// decodeRecord decodes the record at the start of b, which holds the segment's bytes from offset
// on. It returns false if there is no valid record. The cheapest checks come first, because a
// search calls it at every aligned offset.
func decodeRecord(b []byte, seed uint32, offset int64) (record, bool) {
	if len(b) < recordHeaderSize || b[recordTypeAt] == 0 {
		return record{}, false
	}
	n := binary.LittleEndian.Uint32(b[recordLengthAt:])
	if n > maxPayloadBytes {
		return record{}, false
	}
	size := recordBytes(int(n))
	if size > int64(len(b)) {
		return record{}, false
	}
	sum := headerSum(b, seed, offset)
	storedSum := binary.LittleEndian.Uint32(b[recordTypeAt:]) >> typeBits
	if storedSum != sum&headerSumMask {
		return record{}, false
	}
	storedCRC := binary.LittleEndian.Uint32(b[recordCRCAt:])
	if storedCRC != crc32.Update(sum, castagnoli, b[recordHeaderSize:size]) {
		return record{}, false
	}
	r := record{
		offset:   offset,
		typ:      recordType(b[recordTypeAt]),
		boot:     binary.LittleEndian.Uint64(b[recordBootAt:]),
		syncedTo: offset - int64(binary.LittleEndian.Uint32(b[recordUnsyncedAt:])),
		payload:  b[recordHeaderSize : recordHeaderSize+int(n)],
	}
	return r, r.syncedTo >= 0 // unsynced bytes cannot precede the segment
}
