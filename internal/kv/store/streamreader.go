package store

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/kvorum/kvorum/replica/group"
)

// readStepBytes is the number of bytes of a chunk that are read at a time.
const readStepBytes = 1 << 20

// streamReader decodes and validates a snapshot stream; streamwriter.go describes the format. Its
// errors include the offset.
type streamReader struct {
	from    *bufio.Reader
	offset  int64  // the bytes read so far
	records uint64 // the number so far, which the trailer must confirm
	sums    uint32 // the checksum of the chunks' checksums so far, which the trailer must confirm
	last    []byte // the previous key
	buf     []byte // reused by each call to readChecked
	lastSum []byte // checksum of the data that readChecked last returned
}

func (r *streamReader) malformed(format string, args ...any) error {
	return fmt.Errorf("invalid snapshot: %w: at offset %d: %s", group.ErrMalformed, r.offset,
		fmt.Sprintf(format, args...))
}

func (r *streamReader) read(b []byte) error {
	n, err := io.ReadFull(r.from, b)
	switch err { //nolint:errorlint // ReadFull's own errors, as opposed to the reader's
	case nil:
		r.offset += int64(n)
		return nil
	case io.EOF, io.ErrUnexpectedEOF:
		return errors.Join(r.malformed("stream is truncated: read %d of %d bytes", n, len(b)), err)
	}
	return fmt.Errorf("failed to read the snapshot at offset %d: %w", r.offset+int64(n), err)
}

// readChecked reads the n bytes that follow head, and verifies the checksum after them. It returns
// head and those bytes. The result is valid until the next call.
func (r *streamReader) readChecked(head []byte, n int) ([]byte, error) {
	b := append(r.buf[:0], head...)
	// Read in steps, so that a corrupt length cannot cause a huge allocation.
	for left := n + checksumBytes; left > 0; {
		step := min(left, readStepBytes)
		b = slices.Grow(b, step)[:len(b)+step]
		if err := r.read(b[len(b)-step:]); err != nil {
			return nil, err
		}
		left -= step
	}
	r.buf = b
	body := b[:len(head)+n]
	got := b[len(body):]
	r.lastSum = sum(body)
	if string(r.lastSum) != string(got) {
		return nil, r.malformed("checksum mismatch: found %x, expected %x", got, r.lastSum)
	}
	return body, nil
}

// header reads the header. It returns the position and the size of the database on the sender's
// disk, or 0 if the stream does not include the size.
func (r *streamReader) header() (pos group.Position, diskBytes uint64, err error) {
	head := make([]byte, len(streamMagic)+lengthBytes)
	if err := r.read(head); err != nil {
		return pos, 0, err
	}
	var sizeFieldBytes int
	magic := string(head[:len(streamMagic)])
	switch magic {
	case streamMagic:
		sizeFieldBytes = diskSizeBytes
	case streamMagic1:
		sizeFieldBytes = 0 // version 1 has no disk size
	default:
		return pos, 0, r.malformed("stream starts with %q instead of %q: it is not a snapshot, "+
			"or a newer version wrote it", magic, streamMagic)
	}
	n := binary.BigEndian.Uint32(head[len(streamMagic):])
	if n > maxPositionBytes {
		return pos, 0, r.malformed("position field has %d bytes; the maximum is %d", n,
			maxPositionBytes)
	}
	b, err := r.readChecked(head, int(n)+sizeFieldBytes)
	if err != nil {
		return pos, 0, err
	}
	b = b[len(head):]
	if sizeFieldBytes > 0 {
		diskBytes = binary.BigEndian.Uint64(b[n:])
	}
	pos, err = group.DecodePosition(b[:n])
	return pos, diskBytes, err
}

// eachRecord calls visit for all records after the header, and verifies the trailer. The arguments
// of visit are valid until it returns.
func (r *streamReader) eachRecord(visit func(key, value []byte) error) error {
	for {
		chunk, err := r.next()
		if err != nil || chunk == nil {
			return err
		}
		if err := r.each(chunk, visit); err != nil {
			return err
		}
	}
}

// next returns the records of the next chunk, or nil at the end of the stream.
func (r *streamReader) next() ([]byte, error) {
	length := make([]byte, lengthBytes)
	if err := r.read(length); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length)
	if n == 0 {
		return nil, r.trailer(length)
	}
	if n > maxChunkBytes {
		return nil, r.malformed("chunk has %d bytes; the maximum is %d", n, maxChunkBytes)
	}
	b, err := r.readChecked(length, int(n))
	if err != nil {
		return nil, err
	}
	r.sums = crc32.Update(r.sums, castagnoli, r.lastSum)
	return b[lengthBytes:], nil
}

// trailer verifies the trailer, whose first field has been read as head. It detects what the
// checksum of each chunk cannot: a whole chunk that is missing, or is from another stream.
func (r *streamReader) trailer(head []byte) error {
	b, err := r.readChecked(head, recordCountBytes+checksumBytes)
	if err != nil {
		return err
	}
	b = b[len(head):]
	if records := binary.BigEndian.Uint64(b); records != r.records {
		return r.malformed("received %d records, expected %d", r.records, records)
	}
	if sums := binary.BigEndian.Uint32(b[recordCountBytes:]); sums != r.sums {
		return r.malformed("a chunk is missing or out of order")
	}
	return nil
}

// each calls visit for each record in a chunk.
func (r *streamReader) each(chunk []byte, visit func(key, value []byte) error) error {
	for len(chunk) > 0 {
		key, afterKey, hasKey := cutRecordField(chunk)
		value, rest, hasValue := cutRecordField(afterKey)
		if !hasKey || !hasValue || len(key) == 0 {
			return r.malformed("a record is incomplete")
		}
		chunk = rest
		// The records go straight into SSTables, which must be sorted.
		if r.records > 0 && bytes.Compare(r.last, key) >= 0 {
			return r.malformed("a record is out of order")
		}
		r.last = append(r.last[:0], key...)
		r.records++
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return nil
}

// cutRecordField splits a key or value, which follows its length, from the start of b.
func cutRecordField(b []byte) (field, rest []byte, ok bool) {
	n, used := binary.Uvarint(b)
	if used <= 0 || n > uint64(len(b)-used) {
		return nil, nil, false
	}
	end := used + int(n)
	return b[used:end], b[end:], true
}
