package record

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Prefix is the first byte of the Pebble key of a revision. The key layout is:
//
//	'j' | ...                             the disk index; see package index
//	'k' | main, 8 bytes | sub, 4 bytes    a summary of revisions; see summary.go
//	'm' | name                            metadata of this package or the caller
//	'r' | main, 8 bytes | sub, 4 bytes    one revision of one key; big-endian
//
// 'm' must sort before 'r'; see TableEnd. Every flush rewrites the metadata SSTable, and Pebble
// merges such a table with the data that follows it, up to the next table that it has already
// compacted. If the metadata came last, new revisions would always be drawn into that merge.
const Prefix = 'r'

// The keys of the disk index.
const (
	// DiskIndexPrefix is the first byte of all of them.
	DiskIndexPrefix = keyrun.Prefix
	// DiskQueueKind is the second byte of the keys of the disk queue.
	DiskQueueKind = 'q'
	// Releases up to 0.5.0 kept an index of the history from OldIndexPrefix up to DiskIndexPrefix.
	// They rebuild it if it is missing.
	OldIndexPrefix = 'g'
)

// tableRevisions is the maximum number of revisions that one SSTable spans.
const tableRevisions = 1 << 17

// TableEnd returns the exclusive upper bound for an SSTable that starts at key, or nil if there is
// none. The bounds separate the metadata, which every write changes, from the revisions, which only
// grow. A new SSTable of revisions therefore follows the existing ones, and Pebble need not merge
// it with them. Pruning overlaps only the tables up to the compaction revision. The same applies
// to summaries, the disk queue and each run.
func TableEnd(key []byte) []byte {
	switch {
	case len(key) > 0 && key[0] == DiskIndexPrefix:
		return diskIndexTableEnd(key)
	case len(key) > 0 && OldIndexPrefix <= key[0] && key[0] <= SummaryPrefix:
		return []byte{key[0] + 1} // each other kind of derived data has its own tables
	case len(key) == 0 || key[0] < Prefix:
		return []byte{Prefix} // the metadata
	case key[0] > Prefix || len(key) < KeyBytes:
		return nil // not the key of a record
	}
	// The table ends at the next multiple of tableRevisions.
	main := binary.BigEndian.Uint64(key[1:])
	return AppendKey(nil, Revision{Main: int64((main/tableRevisions + 1) * tableRevisions)})
}

// diskIndexTableEnd separates the header, the queue and each slot of the runs.
func diskIndexTableEnd(key []byte) []byte {
	switch {
	case len(key) < 2 || key[1] < DiskQueueKind:
		return []byte{DiskIndexPrefix, DiskQueueKind}
	case key[1] < keyrun.FirstSlot:
		return []byte{DiskIndexPrefix, keyrun.FirstSlot}
	case key[1] < 0xff: // the last slot has no successor
		return []byte{DiskIndexPrefix, key[1] + 1}
	}
	return []byte{DiskIndexPrefix + 1}
}

// TableEndAround is like TableEnd, but also ends a table after the compaction revision. Pruning
// writes tombstones up to that revision while new revisions arrive. A table with both would overlap
// all revisions in between, and each flush would then cause those to be rewritten.
func TableEndAround(key []byte, compacted int64) []byte {
	end := TableEnd(key)
	split := AppendKey(nil, Revision{Main: compacted + 1})
	if len(key) > 0 && key[0] == SummaryPrefix {
		split[0] = SummaryPrefix // pruning rewrites the summaries up to the same revision
	}
	if bytes.Compare(key, split) < 0 && bytes.Compare(split, end) < 0 {
		return split
	}
	return end
}

// RecordsUpTo returns the range of Pebble keys that holds all revisions up to the given one.
func RecordsUpTo(revision int64) (from, to []byte) {
	return []byte{Prefix}, AppendKey(nil, Revision{Main: revision + 1})
}

// DerivedRecords returns the range of Pebble keys that holds the disk index and the summaries.
func DerivedRecords() (from, to []byte) {
	return []byte{OldIndexPrefix}, []byte{SummaryPrefix + 1}
}

// DiskIndexRecords returns the range of Pebble keys that holds the disk index, including that of
// older releases. They belong to one member, and must not be copied to another database.
func DiskIndexRecords() (from, to []byte) {
	return []byte{OldIndexPrefix}, []byte{DiskIndexPrefix + 1}
}

// IsDiskIndex reports whether a Pebble key is among DiskIndexRecords.
func IsDiskIndex(key []byte) bool {
	return len(key) > 0 && OldIndexPrefix <= key[0] && key[0] <= DiskIndexPrefix
}

// KeyBytes is the length of the Pebble key of a record or a summary.
const KeyBytes = 13

// AppendKey appends the Pebble key of a revision.
func AppendKey(b []byte, r Revision) []byte {
	b = append(b, Prefix)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Main))
	return binary.BigEndian.AppendUint32(b, r.Sub)
}

// DecodeKey returns the revision in the Pebble key of a record, or ErrMalformed.
func DecodeKey(b []byte) (Revision, error) {
	if len(b) != KeyBytes || b[0] != Prefix {
		return Revision{}, fmt.Errorf("%w: key %x", ErrMalformed, b)
	}
	return revisionIn(b), nil
}

// revisionIn returns the revision in a key of KeyBytes bytes, regardless of its prefix.
func revisionIn(key []byte) Revision {
	return Revision{
		Main: int64(binary.BigEndian.Uint64(key[1:9])), Sub: binary.BigEndian.Uint32(key[9:]),
	}
}

// UpTo returns iterator bounds for the records up to and including a revision.
func UpTo(last int64) pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: []byte{Prefix},
		Upper: AppendKey(nil, Revision{Main: last + 1}),
	}
}

// After returns iterator bounds for the records that follow rev.
func After(rev Revision) pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: append(AppendKey(nil, rev), 0), // the lowest key after that of rev
		Upper: []byte{Prefix + 1},
	}
}

// IsRecord reports whether a Pebble key is that of a revision. Except by Salvage, such a key
// is set only once.
func IsRecord(key []byte) bool { return len(key) > 0 && key[0] == Prefix }
