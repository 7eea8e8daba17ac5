package keyrun

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// ErrMalformed is wrapped by the errors for a run that a Writer could not have written.
var ErrMalformed = errors.New("malformed run")

// ErrMissing is wrapped by the error for a part of a run that is not in the database.
var ErrMissing = fmt.Errorf("%w: a record is missing", ErrMalformed)

// Run describes a complete run: it is the decoded directory. It is safe for concurrent use, and
// callers must not modify its fields.
type Run struct {
	// ID is chosen by the owner of the runs, and is part of the key of each record.
	ID uint64
	// First and Last are the lowest and the highest revision of a change. Without changes, First is
	// Newest and Last is 0.
	First, Last int64
	// Weight is the effect of all changes on the number of existing keys.
	Weight int64
	// Changes is the number of changes.
	Changes int64
	// KeyBytes is the total length of the distinct keys.
	KeyBytes int64
	// SizeBytes is the size of the pages before Pebble compresses them.
	SizeBytes int64

	sections       []section // in key order; empty if the run has no changes
	ends           endKeys   // ends.keys[i] is the end key of sections[i]
	directoryBytes int64     // the estimated memory of sections and ends

	// The records of the first keptSections sections stay in memory once they have been read.
	keptSections atomic.Int64
	keptBytes    atomic.Int64 // the size of the records that are in memory
}

// MayDeleteAfter returns false only if the run has no tombstone after a revision.
func (r *Run) MayDeleteAfter(main int64) bool {
	onlyCreates := r.Weight == r.Changes
	return r.Last > main && !onlyCreates
}

// read appends a record of the run to b. It copies the value, so that no iterator pins a block of
// Pebble's cache.
func (r *Run) read(b []byte, from pebbledb.Reader, page uint32, kind recordKind) ([]byte, error) {
	var key [recordKeyBytes]byte
	value, closer, err := from.Get(appendRecordKey(key[:0], r.ID, page, kind))
	if errors.Is(err, pebbledb.ErrNotFound) {
		err = ErrMissing
	}
	if err != nil {
		return b, fmt.Errorf("run %d, page %d: %w", r.ID, page, err)
	}
	b = append(b, value...) // value is valid only until Close
	return b, closer.Close()
}

// Open reads the directory of a run. It returns ErrMissing for a run that is unfinished or deleted.
func Open(from pebbledb.Reader, id uint64) (*Run, error) {
	r := &Run{ID: id}
	directory, err := r.read(nil, from, directoryPage, directoryRecord)
	if err != nil {
		return nil, err
	}
	err = r.decodeDirectory(directory)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// storedTotals returns the numbers at the start of the directory. Last and Weight are not stored,
// because they follow from the sections.
func (r *Run) storedTotals() []*int64 {
	return []*int64{&r.First, &r.Changes, &r.KeyBytes, &r.SizeBytes}
}

// decodeDirectory fills in a Run that has no sections yet. The directory consists of varints and a
// block:
//
//	+-------+---------+----------+-----------+--------------------+-------+
//	| First | Changes | KeyBytes | SizeBytes | number of sections | block |
//	+-------+---------+----------+-----------+--------------------+-------+
//
// The block has an entry for each section. Its key is the section's end key, and its body is:
//
//	+------+-----------------+--------------------------------+
//	| span | number of pages | length of the section's record |
//	+------+-----------------+--------------------------------+
func (r *Run) decodeDirectory(directory []byte) error {
	d := decoder{rest: directory}
	for _, n := range r.storedTotals() {
		*n = int64(d.number())
	}
	count := d.number()
	// Each section takes several bytes. A corrupt count must not cause a huge allocation.
	if d.malformed || count > uint64(len(d.rest)) {
		return r.malformedDirectory()
	}
	r.sections = make([]section, count)
	keys := make([]string, 0, count)
	entries := blockReader{decoder: d}
	nextPage := uint32(0)
	for i := range r.sections {
		hasEntry := entries.next()
		if !hasEntry {
			return r.malformedDirectory()
		}
		s := &r.sections[i]
		s.weightBefore = r.Weight
		s.firstPage = nextPage
		body := decoder{rest: entries.body}
		s.span = body.span()
		nextPage += uint32(body.number())
		s.lastPage = nextPage - 1
		s.recordBytes = int64(body.number())
		// An iterator relies on ascending page numbers to reach the end of the run.
		hasPages := nextPage > s.firstPage
		if body.malformed || !hasPages {
			return r.malformedDirectory()
		}
		keys = append(keys, string(entries.key))
		r.Weight += s.weight
		r.Last = max(r.Last, s.newest)
		r.directoryBytes += sectionBytes + int64(len(entries.key))
	}
	if len(entries.rest) > 0 {
		return r.malformedDirectory()
	}
	r.ends = newEndKeys(keys)
	return nil
}

func (r *Run) malformedDirectory() error {
	return fmt.Errorf("%w: directory of run %d", ErrMalformed, r.ID)
}
