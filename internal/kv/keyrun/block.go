package keyrun

import "encoding/binary"

// Pages, sections and directories consist of blocks. A block is a sequence of entries in key order:
//
//	bytes shared with the previous key | suffix length | suffix | body length | body
//
// Numbers are unsigned varints.

// blockWriter builds a block.
type blockWriter struct{ data, lastKey []byte }

func (w *blockWriter) add(key, body []byte) {
	shared := sharedBytes(w.lastKey, key)
	w.data = binary.AppendUvarint(w.data, uint64(shared))
	w.data = binary.AppendUvarint(w.data, uint64(len(key)-shared))
	w.data = append(w.data, key[shared:]...)
	w.data = binary.AppendUvarint(w.data, uint64(len(body)))
	w.data = append(w.data, body...)
	w.lastKey = append(w.lastKey[:shared], key[shared:]...)
}

func (w *blockWriter) reset() { w.data, w.lastKey = w.data[:0], w.lastKey[:0] }

// sharedBytes returns the length of the common prefix of two keys.
func sharedBytes(a, b []byte) int {
	n, limit := 0, min(len(a), len(b))
	for n+8 <= limit && binary.LittleEndian.Uint64(a[n:]) == binary.LittleEndian.Uint64(b[n:]) {
		n += 8
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}

// blockReader is a position in a block.
type blockReader struct {
	decoder
	// key is valid until the next move. body aliases the block.
	key, body []byte
}

func (r *blockReader) reset(block []byte) {
	r.decoder, r.key = decoder{rest: block}, r.key[:0]
}

// next moves to the next entry. It returns false at the end, and if the entry is malformed.
func (r *blockReader) next() bool {
	if len(r.rest) == 0 {
		return false
	}
	shared := r.number()
	suffix := r.bytes()
	r.body = r.bytes()
	if shared > uint64(len(r.key)) {
		r.fail()
	}
	if r.malformed {
		return false
	}
	r.key = append(r.key[:shared], suffix...)
	return true
}

// decoder reads varints and byte strings. After a failure, it returns zeros.
type decoder struct {
	rest      []byte
	malformed bool
}

func (d *decoder) fail() { d.rest, d.malformed = nil, true }

func (d *decoder) number() uint64 {
	if len(d.rest) > 0 && d.rest[0] < 0x80 { // most numbers in a page are this small
		n := d.rest[0]
		d.rest = d.rest[1:]
		return uint64(n)
	}
	n, used := binary.Uvarint(d.rest)
	if used <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[used:]
	return n
}

func (d *decoder) signed() int64 {
	n := d.number()
	return int64(n>>1) ^ -int64(n&1) // the inverse of binary.AppendVarint
}

// bytes reads a byte string that follows its length.
func (d *decoder) bytes() []byte {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail()
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}
