package index

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The disk index has the changes up to a revision called the horizon, as a list of runs:
//
//	'j' | 'h'            the header: diskIndexFormat, then the numbers of Disk and the IDs of
//	                     its runs, 8 bytes each
//	'j' | 'q' | offset   an item of the disk queue; see diskqueue.go
//	'j' | slot | ...     a record of a run; see package keyrun
//
// It belongs to one member. No hash covers it, no snapshot contains it, and a release that predates
// it ignores it. It thus needs no feature level, but Open must check that it matches the records.
//
// Invariant: while there is a disk index, this release prunes no record after the horizon.
const (
	// DiskHeaderKey is the Pebble key of the header.
	DiskHeaderKey = string(record.DiskIndexPrefix) + "h"
	// diskIndexFormat identifies the format of all those records. An index with another is rebuilt.
	diskIndexFormat = 1
	// formatBytes and numberBytes are the lengths of the format and of each number in the header.
	formatBytes = 1
	numberBytes = 8
	// MaxInlineBytes is the size of the largest value that the disk index repeats. The records are
	// in revision order, so a list would otherwise read a whole block for each small value.
	MaxInlineBytes = 128
)

// ErrCorruptIndex is wrapped by the errors for a disk index that is malformed or does not match the
// records. It wraps ErrMalformed.
var ErrCorruptIndex = fmt.Errorf("%w in the disk index", record.ErrMalformed)

// WrapError wraps an error from reading the disk index. It returns nil for nil.
func WrapError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, keyrun.ErrMalformed):
		return fmt.Errorf("%w: %w", ErrCorruptIndex, err)
	}
	return fmt.Errorf("failed to read the disk index: %w", err)
}

// Disk describes the disk index and its queue. It is zero if the database has neither.
type Disk struct {
	// Horizon is the last revision whose changes are in the runs.
	Horizon int64
	// Runs is ordered by revision. The slice is never modified, so a copy stays consistent.
	Runs []*keyrun.Run
	// CurrentBytes is the logical size of the keys that existed at the horizon.
	CurrentBytes int64

	// The remaining fields are offsets in the disk queue, as in Garbage.
	// Invariant: Dequeued <= Freed <= Total, and Merged <= Freed.

	// Total is the end of the queue.
	Total int64
	// Freed is the end of the items that compactions have dropped.
	Freed int64
	// Dequeued is the end of the items whose records have been deleted.
	Dequeued int64
	// Merged is the end of the items that the runs no longer list.
	Merged int64
}

// headerFields returns the numbers in the header. Freed is not among them, so that a compaction
// need not write the header; it follows from the compaction revision.
func (d *Disk) headerFields() []*int64 {
	return []*int64{&d.Horizon, &d.CurrentBytes, &d.Total, &d.Dequeued, &d.Merged}
}

// Write adds the header to the batch. Once that is committed, a restart uses exactly d.Runs.
func (d Disk) Write(b pebbledb.Batch) error {
	value := []byte{diskIndexFormat}
	for _, n := range d.headerFields() {
		value = binary.BigEndian.AppendUint64(value, uint64(*n))
	}
	for _, r := range d.Runs {
		value = binary.BigEndian.AppendUint64(value, r.ID)
	}
	return b.Set([]byte(DiskHeaderKey), value)
}

// ReadDisk opens the disk index of a database with the given metadata. It returns the zero Disk if
// there is no header.
func ReadDisk(db pebbledb.Reader, m record.Meta) (d Disk, err error) {
	header, closer, err := db.Get([]byte(DiskHeaderKey))
	if errors.Is(err, pebbledb.ErrNotFound) {
		return d, nil
	}
	if err != nil {
		return d, WrapError(err)
	}
	defer closer.Close()
	if len(header) < formatBytes || header[0] != diskIndexFormat {
		return d, fmt.Errorf("%w: header %x has an unknown format", ErrCorruptIndex, header)
	}
	rest := header[formatBytes:]
	if len(rest) < numberBytes*len(d.headerFields()) || len(rest)%numberBytes != 0 {
		return d, fmt.Errorf("%w: header %x is truncated", ErrCorruptIndex, header)
	}
	for _, n := range d.headerFields() {
		*n = int64(binary.BigEndian.Uint64(rest))
		rest = rest[numberBytes:]
	}
	// A header is written after the records that it covers, so no crash leaves it ahead of them.
	if d.Horizon < 1 || d.Horizon > m.Revision {
		return d, fmt.Errorf("%w: horizon %d is outside of the revisions 1 to %d", ErrCorruptIndex,
			d.Horizon, m.Revision)
	}
	if d.Dequeued < 0 || d.Dequeued > d.Total {
		return d, fmt.Errorf("%w: the queue starts at %d and ends at %d", ErrCorruptIndex,
			d.Dequeued, d.Total)
	}
	for id := range slices.Chunk(rest, numberBytes) {
		r, err := keyrun.Open(db, binary.BigEndian.Uint64(id))
		if err != nil {
			return d, WrapError(err)
		}
		d.Runs = append(d.Runs, r)
	}
	d.Freed = d.Dequeued // where UpTo starts its search
	d.Freed, err = d.UpTo(db, m.Compacted)
	if err != nil {
		return d, err
	}
	// Merged is an earlier value of Freed. A higher one would keep compacted revisions in the runs,
	// because no merge would seem necessary.
	isOrdered := 0 <= d.Merged && d.Merged <= d.Freed && d.Freed <= d.Total
	if !isOrdered {
		return d, fmt.Errorf("%w: the queue is merged up to %d, freed up to %d and ends at %d",
			ErrCorruptIndex, d.Merged, d.Freed, d.Total)
	}
	return d, nil
}

// KeepSections divides memory among the sections of the runs. The newest runs come first, because
// they are usually the smallest: a search visits each run, and the filters of a small one save as
// many reads as those of a large one.
func KeepSections(runs []*keyrun.Run, maxBytes int64) {
	for _, r := range slices.Backward(runs) {
		maxBytes = r.KeepSections(maxBytes)
	}
}

// weight returns the number of keys that existed at the horizon.
func (d Disk) weight() (keys int64) {
	for _, r := range d.Runs {
		keys += r.Weight
	}
	return keys
}

// FitsInMemory reports whether the records up to the horizon have become so few that a State
// without a disk index would be far from needing one.
func (d Disk) FitsInMemory(l Limits) bool {
	sizeBytes := int64(0)
	for _, r := range d.Runs {
		sizeBytes += r.Changes*KeyOverheadBytes + r.KeyBytes
	}
	// The margin keeps an index near the limit from moving back and forth at each restart.
	isSmall := sizeBytes < l.LayerBytes/2
	// Records that await pruning would be indexed too, but the runs may no longer list them.
	isPruned := d.Dequeued == d.Freed
	return isSmall && isPruned
}
