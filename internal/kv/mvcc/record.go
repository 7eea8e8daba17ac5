package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
)

// ErrMalformed is wrapped by errors for records that this package could not have written.
var ErrMalformed = errors.New("malformed record")

// Revision identifies one change. Main is the revision of the transaction, and Sub is the
// zero-based position of the change within it.
type Revision struct {
	Main int64
	Sub  uint32
}

// Compare orders revisions like cmp.Compare.
func (r Revision) Compare(o Revision) int {
	if r.Main != o.Main {
		return cmp.Compare(r.Main, o.Main)
	}
	return cmp.Compare(r.Sub, o.Sub)
}

func (r Revision) less(o Revision) bool {
	return r.Main < o.Main || r.Main == o.Main && r.Sub < o.Sub
}

// recordPrefix is the first byte of the Pebble key of a revision. The key layout is:
//
//	'j' | ...                             the disk index; see diskindex.go
//	'k' | main, 8 bytes | sub, 4 bytes    a summary of revisions; see summary.go
//	'm' | name                            metadata of this package or the caller
//	'r' | main, 8 bytes | sub, 4 bytes    one revision of one key; big-endian
//
// 'm' must sort before 'r'; see TableEnd. Every flush rewrites the metadata SSTable, and Pebble
// merges such a table with the data that follows it, up to the next table that it has already
// compacted. If the metadata came last, new revisions would always be drawn into that merge.
const recordPrefix = 'r'

// tableRevisions is the maximum number of revisions that one SSTable spans.
const tableRevisions = 1 << 17

// TableEnd returns the exclusive upper bound for an SSTable that starts at key, or nil if there is
// none. The bounds separate the metadata, which every write changes, from the revisions, which only
// grow. SSTables of revisions therefore never overlap and are written only once. When compacted
// revisions are pruned, only the tables that contained them are rewritten. The same applies to
// summaries, the disk queue and each run.
func TableEnd(key []byte) []byte {
	switch {
	case len(key) > 0 && key[0] == diskIndexPrefix:
		return diskIndexTableEnd(key)
	case len(key) > 0 && oldIndexPrefix <= key[0] && key[0] <= summaryPrefix:
		return []byte{key[0] + 1}
	case len(key) == 0 || key[0] < recordPrefix:
		return []byte{recordPrefix}
	case key[0] > recordPrefix || len(key) < recordKeyBytes:
		return nil
	}
	main := binary.BigEndian.Uint64(key[1:])
	return appendRecordKey(nil, Revision{Main: int64((main/tableRevisions + 1) * tableRevisions)})
}

func diskIndexTableEnd(key []byte) []byte {
	switch {
	case len(key) < 2 || key[1] < diskQueueKind:
		return []byte{diskIndexPrefix, diskQueueKind}
	case key[1] < keyrun.FirstSlot:
		return []byte{diskIndexPrefix, keyrun.FirstSlot}
	case key[1] < 0xff:
		return []byte{diskIndexPrefix, key[1] + 1}
	}
	return []byte{diskIndexPrefix + 1}
}

// TableEndAround is like TableEnd, but also ends a table after the compaction revision. Pruning
// writes tombstones up to that revision while new revisions arrive. A table with both would overlap
// all revisions in between, and each flush would then cause those to be rewritten.
func TableEndAround(key []byte, compacted int64) []byte {
	end := TableEnd(key)
	split := appendRecordKey(nil, Revision{Main: compacted + 1})
	if len(key) > 0 && key[0] == summaryPrefix {
		split[0] = summaryPrefix
	}
	if bytes.Compare(key, split) < 0 && bytes.Compare(split, end) < 0 {
		return split
	}
	return end
}

// RecordsUpTo returns the range of Pebble keys that holds all revisions up to the given one.
func RecordsUpTo(revision int64) (from, to []byte) {
	return []byte{recordPrefix}, appendRecordKey(nil, Revision{Main: revision + 1})
}

// DerivedRecords returns the range of Pebble keys that holds the disk index and the summaries.
func DerivedRecords() (from, to []byte) {
	return []byte{oldIndexPrefix}, []byte{summaryPrefix + 1}
}

// DiskIndexRecords returns the range of Pebble keys that holds the disk index, including that of
// older releases. They belong to one member, and must not be copied to another database.
func DiskIndexRecords() (from, to []byte) {
	return []byte{oldIndexPrefix}, []byte{diskIndexPrefix + 1}
}

// IsDiskIndex reports whether a Pebble key is among DiskIndexRecords.
func IsDiskIndex(key []byte) bool {
	return len(key) > 0 && oldIndexPrefix <= key[0] && key[0] <= diskIndexPrefix
}

const recordKeyBytes = 13

func appendRecordKey(b []byte, r Revision) []byte {
	b = append(b, recordPrefix)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Main))
	return binary.BigEndian.AppendUint32(b, r.Sub)
}

func decodeRecordKey(b []byte) (Revision, error) {
	if len(b) != recordKeyBytes || b[0] != recordPrefix {
		return Revision{}, fmt.Errorf("%w: key %x", ErrMalformed, b)
	}
	return Revision{
		Main: int64(binary.BigEndian.Uint64(b[1:9])), Sub: binary.BigEndian.Uint32(b[9:]),
	}, nil
}

// Record flags.
const (
	flagTombstone = 1 << iota
	flagLease
	flagAttribution
	flagCompressed
	flagsKnown = flagTombstone | flagLease | flagAttribution | flagCompressed
)

// maxCompressedValueBytes is the size of the largest value that may be stored compressed.
const maxCompressedValueBytes = 128 << 10

// record is one revision of one key. It is encoded as a Pebble value as follows:
//
//	flags, 1 byte | attribution length and attribution, if flagAttribution |
//	key length | key | main - create | version | lease, if flagLease | value
//
// Numbers are unsigned varints, and the value takes the remaining bytes. With flagCompressed, those
// are an S2 block. A tombstone ends after the key.
type record struct {
	key       []byte
	value     []byte
	create    int64
	version   int64
	lease     int64
	tombstone bool
	// attribution is opaque to this package, and is empty if the source of the change is unknown.
	attribution []byte
	// compressed is the stored form of the value, or nil if the value is stored as it is.
	compressed []byte
	// omittedBytes is the length of the value if the value field is not set, because the record
	// comes from a summary or has not been expanded. It is 0 otherwise.
	omittedBytes int
}

func appendRecord(b []byte, main int64, r record) []byte {
	flag, stored := r.storedValue()
	out := append(appendRecordHead(b, main, r), stored...)
	out[len(b)] |= flag
	return out
}

// storedValue returns the value as it is stored, and the flag that describes it.
func (r record) storedValue() (flag byte, stored []byte) {
	if r.compressed != nil {
		return flagCompressed, r.compressed
	}
	return 0, r.value
}

// appendRecordHead appends a record without its value and without flagCompressed.
func appendRecordHead(b []byte, main int64, r record) []byte {
	var flags byte
	if r.tombstone {
		flags |= flagTombstone
	}
	if r.lease != 0 {
		flags |= flagLease
	}
	if len(r.attribution) == 0 {
		b = append(b, flags)
	} else {
		b = binary.AppendUvarint(append(b, flags|flagAttribution), uint64(len(r.attribution)))
		b = append(b, r.attribution...)
	}
	b = binary.AppendUvarint(b, uint64(len(r.key)))
	b = append(b, r.key...)
	if r.tombstone {
		return b
	}
	b = binary.AppendUvarint(b, uint64(main-r.create))
	b = binary.AppendUvarint(b, uint64(r.version))
	if r.lease != 0 {
		b = binary.AppendUvarint(b, uint64(r.lease))
	}
	return b
}

// decodeRecord decodes the output of appendRecord. The result aliases b. A caller that needs the
// value must call expand.
func decodeRecord(b []byte, main int64) (record, error) {
	var r record
	malformed := func() error {
		return fmt.Errorf("%w: revision %d, %d bytes", ErrMalformed, main, len(b))
	}
	if len(b) == 0 || b[0]&^flagsKnown != 0 {
		return r, malformed()
	}
	flags, rest := b[0], b[1:]
	bad := false
	number := func() uint64 {
		n, used := binary.Uvarint(rest)
		if used <= 0 {
			bad, rest = true, nil
			return 0
		}
		rest = rest[used:]
		return n
	}
	if flags&flagAttribution != 0 {
		n := number()
		if n == 0 || n > uint64(len(rest)) {
			return r, malformed()
		}
		r.attribution, rest = rest[:n:n], rest[n:]
	}
	n := number()
	if bad || n > uint64(len(rest)) {
		return r, malformed()
	}
	r.key, rest = rest[:n:n], rest[n:]
	if r.tombstone = flags&flagTombstone != 0; r.tombstone {
		if len(rest) != 0 || flags&flagCompressed != 0 {
			return r, malformed()
		}
		return r, nil
	}
	r.create = main - int64(number())
	r.version = int64(number())
	if flags&flagLease != 0 {
		r.lease = int64(number())
	}
	if bad || r.create < 0 || r.create > main || r.version < 1 {
		return r, malformed()
	}
	if flags&flagCompressed == 0 {
		r.value = rest
		return r, nil
	}
	size, err := s2.DecodedLen(rest)
	if err != nil || size == 0 || size > maxCompressedValueBytes {
		return r, malformed()
	}
	r.compressed, r.omittedBytes = rest, size
	return r, nil
}

// expand sets the value of a decoded record if it is compressed. The value then aliases *buffer,
// which is replaced if it is too small.
func (r *record) expand(buffer *[]byte) error {
	if r.compressed == nil {
		return nil
	}
	value, err := s2.Decode(*buffer, r.compressed)
	if err != nil {
		return fmt.Errorf("%w: value of key %q: %w", ErrMalformed, r.key, err)
	}
	*buffer, r.value, r.compressed, r.omittedBytes = value, value, nil, 0
	return nil
}

// copyRecord is like decodeRecord, but the result has its value and does not alias b.
func copyRecord(b []byte, main int64) (record, error) {
	if len(b) == 0 || b[0]&flagCompressed == 0 {
		return decodeRecord(bytes.Clone(b), main)
	}
	r, err := decodeRecord(b, main)
	if err == nil {
		r.key, r.attribution = bytes.Clone(r.key), bytes.Clone(r.attribution)
		err = r.expand(new([]byte))
	}
	return r, err
}

func (r record) valueBytes() int { return len(r.value) + r.omittedBytes }

// recordOverheadBytes is the logical size of a retained revision in addition to its key and value.
const recordOverheadBytes = 64

// sizeBytes returns the record's contribution to LogicalBytes.
func (r record) sizeBytes() int64 {
	return int64(len(r.key)) + int64(r.valueBytes()) + recordOverheadBytes
}

func (r record) keyValue(main int64) *mvccpb.KeyValue {
	kv := new(mvccpb.KeyValue)
	r.fill(kv, main)
	return kv
}

func (r *record) fill(kv *mvccpb.KeyValue, main int64) {
	kv.Key, kv.Value = r.key, r.value
	kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease = r.create, main, r.version, r.lease
}
