package record

import "encoding/binary"

// decoder reads the fields of a record or a summary. Once the input is found to be truncated,
// failed is set and all results are zero, so that a caller needs only one check at the end.
type decoder struct {
	rest   []byte
	failed bool
}

// number reads an unsigned varint.
func (d *decoder) number() uint64 {
	n, used := binary.Uvarint(d.rest)
	if used <= 0 {
		*d = decoder{failed: true}
		return 0
	}
	d.rest = d.rest[used:]
	return n
}

// prefixedBytes reads a length, and then that many bytes. Appending to the result does not
// overwrite the input.
func (d *decoder) prefixedBytes() []byte {
	n := d.number()
	if n > uint64(len(d.rest)) {
		*d = decoder{failed: true}
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}
