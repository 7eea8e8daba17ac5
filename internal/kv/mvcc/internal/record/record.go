package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/arena"
)

// ErrMalformed is wrapped by errors for records that this package could not have written.
var ErrMalformed = errors.New("malformed record")

// Record flags.
const (
	flagTombstone = 1 << iota
	flagLease
	flagAttribution
	flagCompressed
	flagsKnown = flagTombstone | flagLease | flagAttribution | flagCompressed
)

// MaxValueBytes is the size of the largest value that a summary or the index can describe.
const MaxValueBytes = 1<<30 - 1

// MaxCompressedValueBytes is the size of the largest value that may be stored compressed.
const MaxCompressedValueBytes = 128 << 10

// Record is one revision of one key. It is encoded as a Pebble value as follows:
//
//	flags, 1 byte | attribution length and attribution, if flagAttribution |
//	key length | key | main - create | version | lease, if flagLease | value
//
// Numbers are unsigned varints, and the value takes the remaining bytes. With flagCompressed, those
// are an S2 block. A tombstone ends after the key.
type Record struct {
	Key, Value []byte
	// Create, Version and Lease are as in etcd's KeyValue. Invariant: 0 <= Create <= main, and
	// Version >= 1. A tombstone has none of them, and no value.
	Create, Version, Lease int64
	Tombstone              bool
	// Attribution is opaque to this package, and is empty if the source of the change is unknown.
	Attribution []byte
	// Compressed is the stored form of the value, or nil if the value is stored as it is.
	Compressed []byte
	// OmittedBytes is the length of the value if the value field is not set, because the record
	// comes from a summary or has not been expanded. It is 0 otherwise.
	OmittedBytes int
}

// Append appends the encoding of r, whose main revision is given.
func Append(b []byte, main int64, r Record) []byte {
	flag, stored := r.StoredValue()
	flagsOffset := len(b)
	b = AppendHead(b, main, r)
	b[flagsOffset] |= flag
	return append(b, stored...)
}

// StoredValue returns the value as it is stored, and the flag that describes it.
func (r Record) StoredValue() (flag byte, stored []byte) {
	if r.Compressed != nil {
		return flagCompressed, r.Compressed
	}
	return 0, r.Value
}

// AppendHead appends a record without its value and without flagCompressed. Hashes cover this
// form, so that they do not depend on compression.
func AppendHead(b []byte, main int64, r Record) []byte {
	var flags byte
	if r.Tombstone {
		flags |= flagTombstone
	}
	if r.Lease != 0 {
		flags |= flagLease
	}
	if len(r.Attribution) == 0 {
		b = append(b, flags)
	} else {
		b = append(b, flags|flagAttribution)
		b = binary.AppendUvarint(b, uint64(len(r.Attribution)))
		b = append(b, r.Attribution...)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Key)))
	b = append(b, r.Key...)
	if r.Tombstone {
		return b
	}
	b = binary.AppendUvarint(b, uint64(main-r.Create)) // usually shorter than the revision
	b = binary.AppendUvarint(b, uint64(r.Version))
	if r.Lease != 0 {
		b = binary.AppendUvarint(b, uint64(r.Lease))
	}
	return b
}

// Decode decodes the output of Append. The result aliases b. A caller that needs the value must
// call Expand.
func Decode(b []byte, main int64) (Record, error) {
	var r Record
	// An unknown flag may change the layout, so the rest could be misread.
	if len(b) == 0 || b[0]&^flagsKnown != 0 {
		return r, malformed(b, main)
	}
	flags := b[0]
	d := decoder{rest: b[1:]}
	if flags&flagAttribution != 0 {
		r.Attribution = d.prefixedBytes()
		if len(r.Attribution) == 0 { // AppendHead would not have set the flag
			return r, malformed(b, main)
		}
	}
	r.Key = d.prefixedBytes()
	r.Tombstone = flags&flagTombstone != 0
	if r.Tombstone {
		hasValue := len(d.rest) != 0 || flags&flagCompressed != 0
		if d.failed || hasValue {
			return r, malformed(b, main)
		}
		return r, nil
	}
	r.Create = main - int64(d.number())
	r.Version = int64(d.number())
	if flags&flagLease != 0 {
		r.Lease = int64(d.number())
	}
	validCreate := 0 <= r.Create && r.Create <= main
	if d.failed || !validCreate || r.Version < 1 {
		return r, malformed(b, main)
	}
	if flags&flagCompressed == 0 {
		r.Value = d.rest
		return r, nil
	}
	// The limit keeps a corrupt length from causing a huge allocation in Expand.
	size, err := s2.DecodedLen(d.rest)
	if err != nil || size == 0 || size > MaxCompressedValueBytes {
		return r, malformed(b, main)
	}
	r.Compressed = d.rest
	r.OmittedBytes = size
	return r, nil
}

func malformed(b []byte, main int64) error {
	return fmt.Errorf("%w: revision %d, %d bytes", ErrMalformed, main, len(b))
}

// Expand sets the value of a decoded record if it is compressed. The value then aliases *buffer,
// which is replaced if it is too small.
func (r *Record) Expand(buffer *[]byte) error {
	if r.Compressed == nil {
		return nil
	}
	value, err := s2.Decode(*buffer, r.Compressed)
	if err != nil {
		return fmt.Errorf("%w: value of key %q: %w", ErrMalformed, r.Key, err)
	}
	*buffer = value
	r.Value = value
	r.Compressed = nil
	r.OmittedBytes = 0
	return nil
}

// DecodeCopy is like Decode, but the result has its value and does not alias b. Its memory comes
// from the arena, which may be nil.
func DecodeCopy(b []byte, main int64, memory *arena.Arena) (Record, error) {
	if len(b) == 0 || b[0]&flagCompressed == 0 {
		return Decode(memory.Clone(b), main) // one allocation for the key and the value
	}
	r, err := Decode(b, main)
	if err != nil {
		return r, err
	}
	r.Key = memory.Clone(r.Key)
	r.Attribution = memory.Clone(r.Attribution)
	err = r.Expand(new(memory.Alloc(r.OmittedBytes)))
	return r, err
}

// ValueBytes returns the length of the uncompressed value, even if Value is not set.
func (r Record) ValueBytes() int { return len(r.Value) + r.OmittedBytes }

// OverheadBytes is the logical size of a retained revision in addition to its key and value.
// The logical size is stored and replicated, so this must never change.
const OverheadBytes = 64

// SizeBytes returns the record's contribution to the logical size.
func (r Record) SizeBytes() int64 {
	return int64(len(r.Key)) + int64(r.ValueBytes()) + OverheadBytes
}

// KeyValue returns the record, whose main revision is given, as an etcd KeyValue that aliases it.
func (r Record) KeyValue(main int64) *mvccpb.KeyValue {
	kv := new(mvccpb.KeyValue)
	r.Fill(kv, main)
	return kv
}

// Fill is like KeyValue, but sets kv.
func (r *Record) Fill(kv *mvccpb.KeyValue, main int64) {
	kv.Key = r.Key
	kv.Value = r.Value
	kv.CreateRevision = r.Create
	kv.ModRevision = main
	kv.Version = r.Version
	kv.Lease = r.Lease
}
