package keyrun

import (
	"fmt"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// section is an entry of a run's directory. The section's record is:
//
//	+------------------------+--------+-------------------------------------------+
//	| filter length (varint) | filter | a block with each page's end key and span |
//	+------------------------+--------+-------------------------------------------+
//
// Only the field record changes after the directory has been decoded.
type section struct {
	span
	weightBefore int64 // of all earlier sections
	// Pages are numbered from 0 through the whole run. Invariant: firstPage <= lastPage.
	firstPage, lastPage uint32
	recordBytes         int64                          // the length of the record
	record              atomic.Pointer[sectionContent] // nil unless it is in memory
}

// sectionContent is the decoded record of a section. It is immutable.
type sectionContent struct {
	filter filter // of the keys whose latest change is in the section
	pages  []byte // a block
}

// sectionBytes is the approximate memory of a directory entry, without its key.
const sectionBytes = 104

// readSection returns the record of a section, from memory if possible.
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
	// filter.locate would slice beyond a filter without a whole line.
	if len(f) == 0 || len(f)%filterLineBytes != 0 {
		return nil, fmt.Errorf("%w: section %d of run %d", ErrMalformed, i, r.ID)
	}
	content := &sectionContent{filter: f, pages: d.rest}
	if int64(i) >= r.keptSections.Load() {
		return content, nil
	}
	// Of several readers that have missed the record, only one may count its memory. If
	// KeepSections has just lowered the limit, the record stays until the next call.
	first := s.record.CompareAndSwap(nil, content)
	if first {
		r.keptBytes.Add(s.recordBytes)
	}
	return content, nil
}

// KeepSections lets the sections use up to maxBytes of memory, and returns the unused remainder.
// The other sections are read from Pebble whenever they are needed.
func (r *Run) KeepSections(maxBytes int64) (leftBytes int64) {
	leftBytes = maxBytes
	kept := 0
	for kept < len(r.sections) && r.sections[kept].recordBytes <= leftBytes {
		leftBytes -= r.sections[kept].recordBytes
		kept++
	}
	r.keptSections.Store(int64(kept))
	for i := kept; i < len(r.sections); i++ {
		s := &r.sections[i]
		evicted := s.record.Swap(nil)
		if evicted != nil {
			r.keptBytes.Add(-s.recordBytes)
		}
	}
	return leftBytes
}

// MemoryBytes estimates the memory of the directory and the sections.
func (r *Run) MemoryBytes() int64 { return r.directoryBytes + r.keptBytes.Load() }
