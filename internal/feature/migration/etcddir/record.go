package etcddir

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// A WAL record has this framing:
//
//	length, 8 bytes little-endian | protobuf message | padding
//
// The message has the fields type = 1, crc = 2 and data = 3. The low 56 bits of length are the size
// of the message. If the highest bit is set, the low three bits of the top byte are the size of the
// padding.
const (
	frameBytes  = 8
	sectorBytes = 512 // the unit of atomic disk writes
)

type recordType int64

const (
	typeMetadata recordType = iota + 1
	typeEntry
	typeState
	typeCRC
	typeSnapshot
)

// record is one WAL record. data aliases the read buffer.
type record struct {
	typ  recordType
	crc  uint32
	data []byte
}

// errMalformed is wrapped by errors for data that etcd could not have written.
var errMalformed = errors.New("malformed")

// castagnoli is the CRC table for WAL records. Each checksum covers all data since the start of the
// WAL.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frameSizes returns the sizes of the message and the padding that a length field encodes.
func frameSizes(length uint64) (message, padding int64) {
	message = int64(length &^ (0xff << 56))
	if length>>63 == 1 {
		padding = int64(length >> 56 & 7)
	}
	return message, padding
}

// eachField calls visit for each field of a protobuf message. value is set for a varint field and
// data for a bytes field. Both are zero for other wire types.
func eachField(b []byte, visit func(number protowire.Number, value uint64, data []byte)) error {
	err := wire.EachField(b, func(f wire.Field) { visit(f.Number, f.Varint, f.Bytes) })
	if err != nil {
		return fmt.Errorf("%w: %w", errMalformed, err)
	}
	return nil
}

func decodeRecord(b []byte) (record, error) {
	var r record
	err := eachField(b, func(number protowire.Number, value uint64, data []byte) {
		switch number {
		case 1:
			r.typ = recordType(value)
		case 2:
			r.crc = uint32(value)
		case 3:
			r.data = data
		}
	})
	if err == nil && (r.typ < typeMetadata || r.typ > typeSnapshot) {
		err = fmt.Errorf("%w: unknown record type %d", errMalformed, r.typ)
	}
	return r, err
}

// encoder collects framed records.
type encoder struct {
	buf []byte
	sum uint32 // running CRC of all data so far
}

// record appends a record.
func (e *encoder) record(typ recordType, data []byte) {
	e.sum = crc32.Update(e.sum, castagnoli, data)
	start := len(e.buf)
	b := append(e.buf, make([]byte, frameBytes)...)
	b = appendNumber(appendNumber(b, 1, uint64(typ)), 2, uint64(e.sum))
	if data != nil {
		b = appendData(b, 3, data)
	}
	length := uint64(len(b) - start - frameBytes)
	if padding := -length % frameBytes; padding != 0 {
		b = append(b, make([]byte, padding)...)
		length |= (0x80 | padding) << 56
	}
	binary.LittleEndian.PutUint64(b[start:], length)
	e.buf = b
}

func (e *encoder) snapshot(s Snapshot) {
	data := appendNumber(appendNumber(nil, 1, s.Index), 2, s.Term)
	if s.Config != nil {
		data = appendData(data, 3, mustMarshal(s.Config))
	}
	e.record(typeSnapshot, data)
}

func appendNumber(b []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

func appendData(b []byte, field protowire.Number, data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), data)
}

// Snapshot is a snapshot record in the WAL. It states that the database contains all entries up to
// Index.
type Snapshot struct {
	Index, Term uint64
	// Config is the Raft configuration at Index. It is nil in WALs written before etcd 3.5.
	Config *raftpb.ConfState
}

func decodeSnapshot(b []byte) (Snapshot, error) {
	var s Snapshot
	var config []byte
	err := eachField(b, func(number protowire.Number, value uint64, data []byte) {
		switch number {
		case 1:
			s.Index = value
		case 2:
			s.Term = value
		case 3:
			config = data
		}
	})
	if err == nil && config != nil {
		s.Config = new(raftpb.ConfState)
		if err = proto.Unmarshal(config, s.Config); err != nil {
			err = fmt.Errorf("%w: Raft configuration in a snapshot record: %w", errMalformed, err)
		}
	}
	return s, err
}

// identity holds the member ID and cluster ID of a WAL.
type identity struct{ member, cluster uint64 }

func decodeIdentity(b []byte) (identity, error) {
	var id identity
	err := eachField(b, func(number protowire.Number, value uint64, _ []byte) {
		switch number {
		case 1:
			id.member = value
		case 2:
			id.cluster = value
		}
	})
	if err == nil && (id.member == 0 || id.cluster == 0) {
		err = fmt.Errorf("%w: member ID %x and cluster ID %x must both be nonzero", errMalformed,
			id.member, id.cluster)
	}
	return id, err
}

// isTorn reports whether an invalid record at the given offset is the result of a torn write, which
// leaves the record's part of some sector all zeros.
func isTorn(b []byte, offset int64) bool {
	for len(b) > 0 {
		n := min(sectorBytes-offset%sectorBytes, int64(len(b)))
		if allZero(b[:n]) {
			return true
		}
		b, offset = b[n:], offset+n
	}
	return false
}

func allZero(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 })
}

func mustMarshal(m proto.Message) []byte { return assert.Must(proto.Marshal(m)) }
