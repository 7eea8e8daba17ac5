package store

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/kvorum/kvorum/replica/group"
)

// A snapshot stream contains the whole database, except for the disk index:
//
//	header:   "kvorst02" | position length, 4 bytes | position | disk size, 8 bytes |
//	          CRC-32C of the preceding bytes, 4 bytes
//	chunks:   length of the records, 4 bytes, nonzero | records |
//	          CRC-32C of the length and the records, 4 bytes
//	trailer:  0, 4 bytes | record count, 8 bytes | CRC-32C of all chunk checksums, 4 bytes |
//	          CRC-32C of these 16 bytes, 4 bytes
//
// A record is: key length, uvarint | key | value length, uvarint | value. Records are sorted by
// key. Fixed-width integers are big-endian. The disk size is the approximate size of the database
// on the sender; version 1 of the format does not have this field.
const (
	streamMagic  = "kvorst02"
	streamMagic1 = "kvorst01"
	// chunkBytes is the target size of a chunk. maxChunkBytes is the largest size that a reader
	// accepts.
	chunkBytes    = 256 << 10
	maxChunkBytes = 256 << 20
	// maxPositionBytes is the maximum size of the encoded position.
	maxPositionBytes = 1 << 20
	// diskSizeUnit is the unit to which the disk size is rounded up, in bytes.
	diskSizeUnit = 1 << 20

	// The sizes of the fixed-width fields.
	lengthBytes      = 4
	diskSizeBytes    = 8
	recordCountBytes = 8
	// chunkSlackBytes is the room for the record that takes a chunk beyond chunkBytes.
	chunkSlackBytes = 4 << 10
)

// streamWriter encodes a snapshot stream. After the first error, it discards all writes.
type streamWriter struct {
	to           io.Writer
	writtenBytes int64
	err          error
	chunk        []byte // room for the length, and the records that have not been written
	records      uint64 // the number so far, for the trailer
	sums         uint32 // the checksum of the chunks' checksums so far, for the trailer
}

func (w *streamWriter) write(b []byte) {
	if w.err == nil {
		var n int
		n, w.err = w.to.Write(b)
		w.writtenBytes += int64(n)
	}
}

// sum returns the checksum of b as it is stored.
func sum(b []byte) []byte {
	return binary.BigEndian.AppendUint32(nil, crc32.Checksum(b, castagnoli))
}

func (w *streamWriter) header(pos group.Position, diskBytes uint64) {
	p := pos.Encode()
	b := binary.BigEndian.AppendUint32([]byte(streamMagic), uint32(len(p)))
	b = append(b, p...)
	b = binary.BigEndian.AppendUint64(b, diskBytes)
	w.write(append(b, sum(b)...))
}

// record adds a record. The keys must ascend.
func (w *streamWriter) record(key, value []byte) {
	if w.chunk == nil {
		w.chunk = make([]byte, lengthBytes, chunkBytes+chunkSlackBytes)
	}
	w.chunk = binary.AppendUvarint(w.chunk, uint64(len(key)))
	w.chunk = append(w.chunk, key...)
	w.chunk = binary.AppendUvarint(w.chunk, uint64(len(value)))
	w.chunk = append(w.chunk, value...)
	w.records++
	if len(w.chunk) >= chunkBytes {
		w.flush()
	}
}

func (w *streamWriter) flush() {
	if len(w.chunk) <= lengthBytes {
		return // an empty chunk would look like the trailer
	}
	binary.BigEndian.PutUint32(w.chunk, uint32(len(w.chunk)-lengthBytes))
	s := sum(w.chunk)
	w.sums = crc32.Update(w.sums, castagnoli, s)
	w.write(append(w.chunk, s...))
	w.chunk = w.chunk[:lengthBytes]
}

// end writes the last chunk and the trailer.
func (w *streamWriter) end() {
	w.flush()
	b := make([]byte, lengthBytes)
	b = binary.BigEndian.AppendUint64(b, w.records)
	b = binary.BigEndian.AppendUint32(b, w.sums)
	w.write(append(b, sum(b)...))
}
