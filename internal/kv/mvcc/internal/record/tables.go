package record

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Table describes an SSTable of revisions.
type Table struct {
	First   []byte // its lowest key
	Records int    // including those that a tombstone in another table deletes
	// ValueBytes and PebbleKeyBytes are the totals before Pebble's compression.
	ValueBytes, PebbleKeyBytes int64
}

// FirstRevision returns a main revision that is not after the table's first one.
func (t Table) FirstRevision() int64 {
	var key [KeyBytes]byte // the bound of a table may be shorter than the key of a record
	copy(key[:], t.First)
	return int64(binary.BigEndian.Uint64(key[1:]))
}

// Tables returns the SSTables of db that hold revisions from first onward, ordered by their
// first key.
func Tables(db pebbledb.DB, first int64) (tables []Table, err error) {
	all, err := db.Tables(pebbledb.Bounds{
		Lower: AppendKey(nil, Revision{Main: first}), Upper: []byte{Prefix + 1},
	})
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		// A table may begin with the keys before the records.
		lowest := max(string(t.First), string(Prefix))
		tables = append(tables, Table{
			First: []byte(lowest), Records: t.Records, ValueBytes: t.ValueBytes,
			PebbleKeyBytes: t.KeyBytes,
		})
	}
	slices.SortFunc(tables, func(a, b Table) int { return bytes.Compare(a.First, b.First) })
	return tables, nil
}

// CountIn returns the number of records in the tables, including deleted ones.
func CountIn(tables []Table) (records int) {
	for _, t := range tables {
		records += t.Records
	}
	return records
}

// maxAverageKeyBytes is the longest average key that EstimateUserKeyBytes allows for.
const maxAverageKeyBytes = 2 << 10

// EstimateUserKeyBytes estimates the total size of the users' keys. The result is too low only if
// the keys of a table exceed maxAverageKeyBytes on average.
func EstimateUserKeyBytes(tables []Table) (sizeBytes int64) {
	for _, t := range tables {
		// The keys are stored in the Pebble values, but large values are mostly not keys.
		sizeBytes += min(t.ValueBytes, int64(t.Records)*maxAverageKeyBytes)
	}
	return sizeBytes
}
