package keyrun

import "encoding/binary"

// decoder reads varints and byte strings. After a failure, it returns zeros, so a caller can read
// all fields and check malformed once.
type decoder struct {
	rest      []byte // the unread bytes
	malformed bool   // a read has failed; implies that rest is empty
}

// varintContinues is the bit that is set in each byte of a varint but the last.
const varintContinues = 0x80

// fail marks the input as malformed.
func (d *decoder) fail() {
	d.rest = nil
	d.malformed = true
}

// number reads an unsigned varint.
func (d *decoder) number() uint64 {
	if len(d.rest) > 0 && d.rest[0] < varintContinues { // most numbers in a page have one byte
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

// signed reads a signed varint, whose lowest bit is the sign.
func (d *decoder) signed() int64 {
	n := d.number()
	return int64(n>>1) ^ -int64(n&1) // the inverse of binary.AppendVarint
}

// bytes reads a byte string that follows its length. The result aliases the input.
func (d *decoder) bytes() []byte {
	b, rest := cutBytes(d.rest)
	if b == nil {
		d.fail()
		return nil
	}
	d.rest = rest
	return b
}

// cutBytes splits off a byte string that follows its length. Both results are nil if it is
// malformed.
func cutBytes(input []byte) (b, rest []byte) {
	n, used := binary.Uvarint(input)
	if used <= 0 || n > uint64(len(input)-used) {
		return nil, nil
	}
	end := used + int(n)
	return input[used:end:end], input[end:]
}
