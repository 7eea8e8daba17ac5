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

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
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
	// readStepBytes is the number of bytes of a chunk that are read at a time.
	readStepBytes = 1 << 20
	// maxPositionBytes is the maximum size of the encoded position.
	maxPositionBytes = 1 << 20
)

// View implements group.StateMachine.
func (d *database) View() (group.View, error) {
	g, err := d.acquireOpen()
	if err != nil {
		return nil, err
	}
	return d.viewOf(g)
}

// viewOf takes over the caller's reference to g.
func (d *database) viewOf(g *generation) (group.View, error) {
	snap := g.db.NewSnapshot()
	value, closer, err := snap.Get([]byte(metaPosition))
	if err != nil {
		err = errors.Join(fmt.Errorf("failed to read the applied index: %w", err), snap.Close())
		d.endRead(g, &err)
		return nil, err
	}
	pos, err := group.DecodePosition(value)
	_ = closer.Close()
	if err != nil {
		err = errors.Join(err, snap.Close())
		d.release(g)
		return nil, err
	}
	return &stateView{db: d, g: g, snap: snap, pos: pos, diskBytes: g.diskBytes()}, nil
}

// SnapshotBytes estimates the size of a snapshot stream. It is below SizeBytes if values are stored
// compressed.
func (r *keyReader) SnapshotBytes() int64 {
	size := r.SizeBytes()
	g, err := r.db.acquireDatabase()
	if err != nil {
		return size
	}
	defer r.db.release(g)
	stored, err := g.state.StoredBytes()
	if err != nil {
		return size // the transfer reports the error
	}
	return min(size, stored+int64(pebbledb.Unwrap(g.db).Metrics().MemTable.Size))
}

// stateView implements group.View with a Pebble snapshot.
type stateView struct {
	db   *database
	g    *generation
	snap pebbledb.Snapshot
	pos  group.Position

	diskBytes uint64
}

func (v *stateView) Position() group.Position { return v.pos }

func (v *stateView) Close() error {
	err := v.snap.Close()
	v.db.release(v.g)
	return err
}

func (v *stateView) check(err error) error { return v.db.checkRead(v.g, err) }

// WriteTo writes the snapshot stream.
func (v *stateView) WriteTo(to io.Writer) (int64, error) {
	w := &streamWriter{to: to}
	w.header(v.pos, v.diskBytes)
	from, end := mvcc.DiskIndexRecords()
	for _, keys := range []pebbledb.Bounds{{Upper: from}, {Lower: end}} {
		if err := v.writeRecords(w, keys); err != nil {
			return w.written, v.check(err)
		}
	}
	w.end()
	return w.written, w.err
}

func (v *stateView) writeRecords(w *streamWriter, keys pebbledb.Bounds) error {
	it, err := v.snap.NewIter(keys)
	if err != nil {
		return err
	}
	for ok := it.First(); ok && w.err == nil; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return errors.Join(err, it.Close())
		}
		w.record(it.Key(), value)
	}
	return it.Close()
}

// streamWriter encodes a snapshot stream. After the first error, it discards all writes.
type streamWriter struct {
	to      io.Writer
	written int64
	err     error
	chunk   []byte
	records uint64
	sums    uint32
}

func (w *streamWriter) write(b []byte) {
	if w.err == nil {
		var n int
		n, w.err = w.to.Write(b)
		w.written += int64(n)
	}
}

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

func (w *streamWriter) record(key, value []byte) {
	if w.chunk == nil {
		w.chunk = make([]byte, 4, chunkBytes+4096)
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
	if len(w.chunk) <= 4 {
		return
	}
	binary.BigEndian.PutUint32(w.chunk, uint32(len(w.chunk)-4))
	s := sum(w.chunk)
	w.sums = crc32.Update(w.sums, castagnoli, s)
	w.write(append(w.chunk, s...))
	w.chunk = w.chunk[:4]
}

func (w *streamWriter) end() {
	w.flush()
	b := make([]byte, 4, 20)
	b = binary.BigEndian.AppendUint64(b, w.records)
	b = binary.BigEndian.AppendUint32(b, w.sums)
	w.write(append(b, sum(b)...))
}

// streamReader decodes and validates a snapshot stream. Its errors include the offset.
type streamReader struct {
	from    *bufio.Reader
	offset  int64
	records uint64
	sums    uint32
	last    []byte // the previous key
	buf     []byte // reused by each call to readChecked
	sum     []byte // checksum of the data that readChecked last returned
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
	for left := n + 4; left > 0; {
		step := min(left, readStepBytes)
		b = slices.Grow(b, step)[:len(b)+step]
		if err := r.read(b[len(b)-step:]); err != nil {
			return nil, err
		}
		left -= step
	}
	r.buf = b
	body, got := b[:len(head)+n], b[len(head)+n:]
	if r.sum = sum(body); string(r.sum) != string(got) {
		return nil, r.malformed("checksum mismatch: found %x, expected %x", got, r.sum)
	}
	return body, nil
}

// header reads the header. It returns the position and the size of the database on the sender's
// disk, or 0 if the stream does not include the size.
func (r *streamReader) header() (pos group.Position, diskBytes uint64, err error) {
	head := make([]byte, len(streamMagic)+4)
	if err := r.read(head); err != nil {
		return pos, 0, err
	}
	sized := 8
	switch magic := string(head[:len(streamMagic)]); magic {
	case streamMagic:
	case streamMagic1:
		sized = 0
	default:
		return pos, 0, r.malformed("stream starts with %q instead of %q: it is not a snapshot, "+
			"or a "+
			"newer version wrote it", magic,
			streamMagic)
	}
	n := binary.BigEndian.Uint32(head[len(streamMagic):])
	if n > maxPositionBytes {
		return pos, 0, r.malformed("position field has %d bytes; the maximum is %d", n,
			maxPositionBytes)
	}
	b, err := r.readChecked(head, int(n)+sized)
	if err != nil {
		return pos, 0, err
	}
	b = b[len(head):]
	if sized > 0 {
		diskBytes = binary.BigEndian.Uint64(b[n:])
	}
	pos, err = group.DecodePosition(b[:n])
	return pos, diskBytes, err
}

// next returns the records of the next chunk, or nil at the end of the stream.
func (r *streamReader) next() ([]byte, error) {
	size := make([]byte, 4)
	if err := r.read(size); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size)
	if n == 0 {
		b, err := r.readChecked(size, 12)
		if err != nil {
			return nil, err
		}
		if got := binary.BigEndian.Uint64(b[4:]); got != r.records {
			return nil, r.malformed("received %d records, expected %d", r.records, got)
		}
		if got := binary.BigEndian.Uint32(b[12:]); got != r.sums {
			return nil, r.malformed("a chunk is missing or out of order")
		}
		return nil, nil
	}
	if n > maxChunkBytes {
		return nil, r.malformed("chunk has %d bytes; the maximum is %d", n, maxChunkBytes)
	}
	b, err := r.readChecked(size, int(n))
	if err != nil {
		return nil, err
	}
	r.sums = crc32.Update(r.sums, castagnoli, r.sum)
	return b[4:], nil
}

// each calls visit for each record in a chunk.
func (r *streamReader) each(chunk []byte, visit func(key, value []byte) error) error {
	part := func() ([]byte, bool) {
		n, used := binary.Uvarint(chunk)
		if used <= 0 || n > uint64(len(chunk)-used) {
			return nil, false
		}
		b := chunk[used : used+int(n)]
		chunk = chunk[used+int(n):]
		return b, true
	}
	for len(chunk) > 0 {
		key, ok1 := part()
		value, ok2 := part()
		if !ok1 || !ok2 || len(key) == 0 {
			return r.malformed("a record is incomplete")
		}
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
