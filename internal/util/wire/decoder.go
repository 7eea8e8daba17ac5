package wire

import "encoding/binary"

// Decoder reads unsigned varints and length-prefixed byte strings. After the first error, Bad is
// set and all methods return zero values.
type Decoder struct {
	Rest []byte
	Bad  bool
}

func (d *Decoder) fail() { d.Bad, d.Rest = true, nil }

// Uint reads an unsigned varint.
func (d *Decoder) Uint() uint64 {
	v, n := binary.Uvarint(d.Rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.Rest = d.Rest[n:]
	return v
}

// Count reads an element count, and fails if it exceeds limit.
func (d *Decoder) Count(limit uint64) uint64 {
	n := d.Uint()
	if n > limit {
		d.fail()
		return 0
	}
	return n
}

// Bytes reads a length and that many bytes, which alias the input.
func (d *Decoder) Bytes() []byte {
	n := d.Uint()
	if n > uint64(len(d.Rest)) {
		d.fail()
		return nil
	}
	b := d.Rest[:n:n]
	d.Rest = d.Rest[n:]
	return b
}

// Done reports whether the whole input was read without error.
func (d *Decoder) Done() bool { return !d.Bad && len(d.Rest) == 0 }
