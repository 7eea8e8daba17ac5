package keyrun

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The Pebble key of a run's record is, with big-endian numbers:
//
//	0        1      2    10            14     15
//	+--------+------+----+-------------+------+
//	| Prefix | slot | ID | page number | kind |
//	+--------+------+----+-------------+------+
//
// A section has the number of its last page, and the directory the highest number. The keys of a
// run thus ascend as they are written.
//
// The slot follows from the ID. Runs that are written at the same time get separate SSTables if
// tables are split by slot. Splitting them by ID would divide a wide range deletion endlessly.
const (
	// Prefix is the first byte of the keys of all runs.
	Prefix = 'j'
	// FirstSlot is the lowest slot. The keys before it are free for the owner of the runs.
	FirstSlot = 0xc0
	slots     = 0x100 - FirstSlot

	idOffset       = 2
	idKeyBytes     = idOffset + 8 // the part that all keys of a run share
	recordKeyBytes = idKeyBytes + 4 + 1

	// directoryPage is the page number in the key of the directory.
	directoryPage = math.MaxUint32
)

// recordKind is the last byte of a key. It sorts a section after its last page.
type recordKind byte

const (
	pageRecord recordKind = iota
	sectionRecord
	directoryRecord
)

// appendIDKey appends the common prefix of a run's keys.
func appendIDKey(b []byte, id uint64) []byte {
	slot := FirstSlot + byte(id%slots)
	b = append(b, Prefix, slot)
	return binary.BigEndian.AppendUint64(b, id)
}

func appendRecordKey(b []byte, id uint64, page uint32, kind recordKind) []byte {
	b = appendIDKey(b, id)
	b = binary.BigEndian.AppendUint32(b, page)
	return append(b, byte(kind))
}

// endKeyOf returns a key after all records of a run, and before those of any other.
func endKeyOf(id uint64) []byte {
	return appendRecordKey(nil, id, directoryPage, directoryRecord+1)
}

// Bounds returns the Pebble keys of a complete or an unfinished run.
func Bounds(id uint64) pebbledb.Bounds {
	return pebbledb.Bounds{Lower: appendIDKey(nil, id), Upper: endKeyOf(id)}
}

// Delete adds the deletion of a complete or an unfinished run to the batch. It is one range
// deletion, so a crash cannot leave a directory without its pages.
func Delete(b pebbledb.Batch, id uint64) error {
	return b.DeleteRange(appendIDKey(nil, id), endKeyOf(id))
}

// List returns the IDs of the complete and the unfinished runs in a database, ordered by slot. It
// reads one key of each run.
func List(from pebbledb.Reader) (ids []uint64, err error) {
	it, err := from.NewIter(pebbledb.Bounds{
		Lower: []byte{Prefix, FirstSlot}, Upper: []byte{Prefix + 1},
	})
	if err != nil {
		return nil, err
	}
	// A read error also ends the loop below, and only Close returns it.
	defer func() {
		closeErr := it.Close()
		err = errors.Join(err, closeErr)
	}()
	for ok := it.First(); ok; {
		key := it.Key()
		if len(key) != recordKeyBytes {
			return nil, fmt.Errorf("%w: key %x", ErrMalformed, key)
		}
		id := binary.BigEndian.Uint64(key[idOffset:])
		end := endKeyOf(id)
		// Delete would miss a key in the wrong slot or beyond the end, and the seek below might
		// return to that key forever.
		insideRun := bytes.HasPrefix(key, end[:idKeyBytes]) && bytes.Compare(key, end) < 0
		if !insideRun {
			return nil, fmt.Errorf("%w: key %x", ErrMalformed, key)
		}
		ids = append(ids, id)
		ok = it.SeekGE(end)
	}
	return ids, nil
}
