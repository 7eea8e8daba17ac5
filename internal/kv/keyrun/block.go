package keyrun

import "encoding/binary"

// Pages, sections and directories consist of blocks. A block is a sequence of entries in key order:
//
//	+--------+---------------+--------+-------------+------+
//	| shared | suffix length | suffix | body length | body |
//	+--------+---------------+--------+-------------+------+
//
// The key is the first shared bytes of the previous key, followed by the suffix. Numbers are
// unsigned varints. A block can only be read from its start, which is why pages are small.

// blockWriter builds a block.
type blockWriter struct {
	data    []byte // the entries so far
	lastKey []byte // a copy of the last entry's key; empty in an empty block
}

// add appends an entry. It copies key and body.
func (w *blockWriter) add(key, body []byte) {
	shared := sharedBytes(w.lastKey, key)
	w.data = binary.AppendUvarint(w.data, uint64(shared))
	w.data = binary.AppendUvarint(w.data, uint64(len(key)-shared))
	w.data = append(w.data, key[shared:]...)
	w.data = binary.AppendUvarint(w.data, uint64(len(body)))
	w.data = append(w.data, body...)
	w.lastKey = append(w.lastKey[:shared], key[shared:]...)
}

// reset starts a new block in the same memory.
func (w *blockWriter) reset() {
	w.data = w.data[:0]
	w.lastKey = w.lastKey[:0]
}

// sharedBytes returns the length of the common prefix of two keys.
func sharedBytes(a, b []byte) int {
	const wordBytes = 8
	limit := min(len(a), len(b))
	n := 0
	// Neighboring keys usually share a long prefix, so whole words are compared first.
	for n+wordBytes <= limit &&
		binary.LittleEndian.Uint64(a[n:]) == binary.LittleEndian.Uint64(b[n:]) {
		n += wordBytes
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

// reset moves before the first entry of a block.
func (r *blockReader) reset(block []byte) {
	r.decoder = decoder{rest: block}
	r.key = r.key[:0]
}

// next moves to the next entry. It returns false at the end, and if the entry is malformed. The
// field malformed distinguishes the two.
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

// skipSharing passes the next entries of a page while their keys start with the first n bytes of
// the current key. It returns their total weight. It builds no keys, so afterward only those n
// bytes of r.key are valid, which is all that next needs. It leaves a truncated entry to next.
func (r *blockReader) skipSharing(n int) (weight int64) {
	rest := r.rest
	for {
		shared, used := binary.Uvarint(rest)
		if used <= 0 || shared < uint64(n) {
			break
		}
		_, afterKey := cutBytes(rest[used:])
		body, afterBody := cutBytes(afterKey)
		if len(body) == 0 {
			break
		}
		weight += flags(body[0]).weight()
		rest = afterBody
	}
	r.rest = rest
	return weight
}
