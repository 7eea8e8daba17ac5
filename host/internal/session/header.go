package session

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
)

// MaxHeaderBytes is the maximum encoded size of a Header.
const MaxHeaderBytes = 4*binary.MaxVarintLen64 + 2*binary.MaxVarintLen16

// ErrBadHeader is returned for a command whose Header cannot be decoded.
var ErrBadHeader = errors.New("malformed session number in command")

// Header precedes a command in the Raft log, and identifies it within a session.
type Header struct {
	Session, Call uint64
	// Answered acknowledges the results of all calls with a lower number.
	Answered uint64
	// Conditional is set if the command is applied only if its proposer has examined all results of
	// the call. Such a header requires feature level 3.
	Conditional bool

	part     uint64     // see parts.go
	examined partCounts // only if Conditional
}

// Append appends the encoded header to b. The caller must encode Conditional.
func (h Header) Append(b []byte) []byte {
	if h.Conditional {
		b = binary.AppendUvarint(binary.AppendUvarint(b, h.examined.unnamed), h.examined.named)
	}
	for _, v := range []uint64{h.Session, h.Answered, h.Call, h.part} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// DecodeHeader decodes the result of Append, and returns the bytes that follow it.
func DecodeHeader(b []byte, conditional bool) (h Header, rest []byte, err error) {
	fields := []*uint64{
		&h.examined.unnamed, &h.examined.named, &h.Session, &h.Answered, &h.Call, &h.part,
	}
	if h.Conditional = conditional; !conditional {
		fields = fields[2:]
	}
	for _, v := range fields {
		got, size := binary.Uvarint(b)
		if size <= 0 {
			return h, nil, ErrBadHeader
		}
		*v, b = got, b[size:]
	}
	return h, b, nil
}

// implicitBit is set in the ID of an implicit session, which its first command creates. Implicit
// sessions hold the results for idempotency keys and for the RPCs of other groups. They have their
// own table, so that they cannot evict the sessions of clients.
const implicitBit = 1 << 63

// implicitSession derives the ID of an implicit session, and 64 more bits, from a name.
func implicitSession(name string) (id, more uint64) {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:]) | implicitBit, binary.BigEndian.Uint64(sum[8:])
}
