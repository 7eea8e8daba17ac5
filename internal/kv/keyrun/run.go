package keyrun

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// ErrMalformed is wrapped by the errors for a run that a Writer could not have written.
var ErrMalformed = errors.New("malformed run")

// ErrMissing is wrapped by the error for a part of a run that is not in the database.
var ErrMissing = fmt.Errorf("%w: a record is missing", ErrMalformed)

// Run describes a run. It is safe for concurrent use.
type Run struct {
	ID uint64
	// First and Last are the lowest and the highest revision of a change. Without changes, First is
	// Newest and Last is 0.
	First, Last int64
	// Weight is the effect of all changes on the number of existing keys.
	Weight int64
	// Changes is their number, KeyBytes the total length of their distinct keys, and SizeBytes the
	// size of the pages.
	Changes, KeyBytes, SizeBytes int64

	sections       []section
	ends           endKeys // of the sections
	directoryBytes int64
	// The records of the first keptSections sections stay in memory once they have been read.
	keptSections, keptBytes atomic.Int64
}

// section is an entry of a run's directory. Its record is:
//
//	filter length | filter | a block with the span of each page
type section struct {
	span
	weightBefore        int64 // of all earlier sections
	firstPage, lastPage uint32
	recordBytes         int64
	record              atomic.Pointer[sectionContent] // nil unless it is in memory
}

// sectionContent is the decoded record of a section.
type sectionContent struct {
	filter filter
	pages  []byte // a block
}

// sectionBytes is the approximate memory of a directory entry, without its key.
const sectionBytes = 104

// The Pebble key of a run's record is:
//
//	Prefix | slot | ID, 8 bytes | page number, 4 bytes | kind
//
// A section has the number of its last page, and the directory the highest number. The keys of a
// run thus ascend as they are written.
//
// The slot follows from the ID. Runs that are written at the same time get separate SSTables if
// tables are split by slot. Splitting them by ID would divide a wide range deletion endlessly.
const (
	Prefix = 'j'
	// FirstSlot is the lowest slot. The keys before it are free for the owner of the runs.
	FirstSlot = 0xc0
	slots     = 0x100 - FirstSlot

	idKeyBytes     = 10
	recordKeyBytes = idKeyBytes + 5
)

type recordKind byte

const (
	pageRecord recordKind = iota
	sectionRecord
	directoryRecord
)

func appendIDKey(b []byte, id uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, Prefix, FirstSlot+byte(id%slots)), id)
}

func appendRecordKey(b []byte, id uint64, page uint32, kind recordKind) []byte {
	return append(binary.BigEndian.AppendUint32(appendIDKey(b, id), page), byte(kind))
}

// endKeyOf returns a key after all records of a run, and before those of any other.
func endKeyOf(id uint64) []byte {
	return appendRecordKey(nil, id, math.MaxUint32, directoryRecord+1)
}

// Delete adds the deletion of a complete or an unfinished run to the batch.
func Delete(b pebbledb.Batch, id uint64) error {
	return b.DeleteRange(appendIDKey(nil, id), endKeyOf(id))
}

// List returns the IDs of the complete and the unfinished runs in a database.
func List(from pebbledb.Reader) (ids []uint64, err error) {
	it, err := from.NewIter(pebbledb.Bounds{
		Lower: []byte{Prefix, FirstSlot}, Upper: []byte{Prefix + 1},
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.First(); ok; {
		key := it.Key()
		if len(key) != recordKeyBytes {
			return nil, fmt.Errorf("%w: key %x", ErrMalformed, key)
		}
		id := binary.BigEndian.Uint64(key[2:])
		end := endKeyOf(id)
		if !bytes.HasPrefix(key, end[:idKeyBytes]) || bytes.Compare(key, end) >= 0 {
			return nil, fmt.Errorf("%w: key %x", ErrMalformed, key)
		}
		ids = append(ids, id)
		ok = it.SeekGE(end)
	}
	return ids, nil
}

// read appends a record of the run to b.
func (r *Run) read(b []byte, from pebbledb.Reader, page uint32, kind recordKind) ([]byte, error) {
	var key [recordKeyBytes]byte
	value, closer, err := from.Get(appendRecordKey(key[:0], r.ID, page, kind))
	if errors.Is(err, pebbledb.ErrNotFound) {
		err = ErrMissing
	}
	if err != nil {
		return b, fmt.Errorf("run %d, page %d: %w", r.ID, page, err)
	}
	return append(b, value...), closer.Close()
}

// Open reads the directory of a run.
func Open(from pebbledb.Reader, id uint64) (*Run, error) {
	r := &Run{ID: id}
	directory, err := r.read(nil, from, math.MaxUint32, directoryRecord)
	if err != nil {
		return nil, err
	}
	return r, r.decodeDirectory(directory)
}

// decodeDirectory decodes:
//
//	First | Changes | KeyBytes | SizeBytes | number of sections | a block with each section's
//	span | number of pages | record length
func (r *Run) decodeDirectory(directory []byte) error {
	d := decoder{rest: directory}
	for _, n := range []*int64{&r.First, &r.Changes, &r.KeyBytes, &r.SizeBytes} {
		*n = int64(d.number())
	}
	count := d.number()
	if count > uint64(len(d.rest)) {
		count = 0
		d.fail()
	}
	r.sections = make([]section, count)
	entries := blockReader{decoder: d}
	firstPage := uint32(0)
	keys := make([]string, 0, count)
	for i := range r.sections {
		if !entries.next() {
			entries.fail()
			break
		}
		s, body := &r.sections[i], decoder{rest: entries.body}
		keys = append(keys, string(entries.key))
		s.weightBefore, s.firstPage = r.Weight, firstPage
		s.span = body.span()
		firstPage += uint32(body.number())
		s.lastPage = firstPage - 1
		s.recordBytes = int64(body.number())
		if body.malformed || firstPage <= s.firstPage {
			entries.fail()
		}
		r.Weight += s.weight
		r.Last = max(r.Last, s.newest)
		r.directoryBytes += sectionBytes + int64(len(entries.key))
	}
	if entries.malformed || len(entries.rest) > 0 {
		return fmt.Errorf("%w: directory of run %d", ErrMalformed, r.ID)
	}
	r.ends = newEndKeys(keys)
	return nil
}

// readSection returns the record of a section.
func (r *Run) readSection(from pebbledb.Reader, i int) (*sectionContent, error) {
	s := &r.sections[i]
	if content := s.record.Load(); content != nil {
		return content, nil
	}
	record, err := r.read(nil, from, s.lastPage, sectionRecord)
	if err != nil {
		return nil, err
	}
	d := decoder{rest: record}
	f := d.bytes()
	if len(f) == 0 || len(f)%filterLineBytes != 0 {
		return nil, fmt.Errorf("%w: section %d of run %d", ErrMalformed, i, r.ID)
	}
	content := &sectionContent{filter: f, pages: d.rest}
	if int64(i) < r.keptSections.Load() && s.record.CompareAndSwap(nil, content) {
		r.keptBytes.Add(s.recordBytes)
	}
	return content, nil
}

// KeepSections lets the sections use up to maxBytes of memory, and returns what they leave of it.
// The other sections are read from Pebble whenever they are needed.
func (r *Run) KeepSections(maxBytes int64) (leftBytes int64) {
	kept := 0
	for kept < len(r.sections) && r.sections[kept].recordBytes <= maxBytes {
		maxBytes -= r.sections[kept].recordBytes
		kept++
	}
	r.keptSections.Store(int64(kept))
	for i := kept; i < len(r.sections); i++ {
		if s := &r.sections[i]; s.record.Swap(nil) != nil {
			r.keptBytes.Add(-s.recordBytes)
		}
	}
	return maxBytes
}

// MemoryBytes estimates the memory of the directory and the sections.
func (r *Run) MemoryBytes() int64 { return r.directoryBytes + r.keptBytes.Load() }
