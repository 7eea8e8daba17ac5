package mvcc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The disk index has the changes up to a revision called the horizon, as a list of runs:
//
//	'j' | 'h'            the header: diskIndexFormat, then the numbers of diskIndex and the IDs of
//	                     its runs, 8 bytes each
//	'j' | 'q' | offset   an item of the disk queue; see diskqueue.go
//	'j' | slot | ...     a record of a run; see package keyrun
//
// It belongs to one member. No hash covers it, no snapshot contains it, and older releases ignore
// it. It thus needs no feature level, but Open must check that it still matches the records.
//
// Invariant: while there is a disk index, this release prunes no record after the horizon.
const (
	diskIndexPrefix = keyrun.Prefix
	diskHeaderKey   = string(diskIndexPrefix) + "h"
	// diskIndexFormat identifies the format of all those records. An index with another is rebuilt.
	diskIndexFormat = 1
	// Releases up to 0.5.0 kept an index of the history from this prefix up to diskIndexPrefix.
	// They rebuild it if it is missing.
	oldIndexPrefix = 'g'
	// maxInlineBytes is the size of the largest value that the disk index repeats. The records are
	// in revision order, so a list would otherwise read a whole block for each small value.
	maxInlineBytes = 128
)

// ErrCorruptIndex is wrapped by the errors for a disk index that is malformed or does not match the
// records. It wraps ErrMalformed.
var ErrCorruptIndex = fmt.Errorf("%w in the disk index", ErrMalformed)

// indexError wraps an error from reading the disk index. It returns nil for nil.
func indexError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, keyrun.ErrMalformed):
		return fmt.Errorf("%w: %w", ErrCorruptIndex, err)
	}
	return fmt.Errorf("failed to read the disk index: %w", err)
}

// diskIndex describes the disk index and its queue. It is zero if the database has neither.
type diskIndex struct {
	horizon int64
	// runs is ordered by revision. The slice is never modified, so a copy stays consistent.
	runs []*keyrun.Run
	// currentBytes is the logical size of the keys that existed at the horizon.
	currentBytes int64
	// total, freed and dequeued are offsets in the queue, as in garbage. An item counts as dequeued
	// once its record has been deleted. The runs no longer list the items before merged.
	total, freed, dequeued, merged int64
}

// stored returns the numbers in the header. The field freed follows from the compaction revision.
func (d *diskIndex) stored() []*int64 {
	return []*int64{&d.horizon, &d.currentBytes, &d.total, &d.dequeued, &d.merged}
}

func (d diskIndex) write(b pebbledb.Batch) error {
	value := []byte{diskIndexFormat}
	for _, n := range d.stored() {
		value = binary.BigEndian.AppendUint64(value, uint64(*n))
	}
	for _, r := range d.runs {
		value = binary.BigEndian.AppendUint64(value, r.ID)
	}
	return b.Set([]byte(diskHeaderKey), value)
}

// readDiskIndex opens the disk index of a database with the given metadata.
func readDiskIndex(db pebbledb.Reader, m meta) (d diskIndex, err error) {
	header, closer, err := db.Get([]byte(diskHeaderKey))
	if errors.Is(err, pebbledb.ErrNotFound) {
		return d, nil
	} else if err != nil {
		return d, indexError(err)
	}
	defer closer.Close()
	malformed := fmt.Errorf("%w: header %x", ErrCorruptIndex, header)
	if len(header) < 1+8*len(d.stored()) || len(header)%8 != 1 || header[0] != diskIndexFormat {
		return d, malformed
	}
	rest := header[1:]
	for _, n := range d.stored() {
		*n, rest = int64(binary.BigEndian.Uint64(rest)), rest[8:]
	}
	if d.horizon < 1 || d.horizon > m.revision || d.dequeued < 0 || d.dequeued > d.total {
		return d, malformed
	}
	for id := range slices.Chunk(rest, 8) {
		r, err := keyrun.Open(db, binary.BigEndian.Uint64(id))
		if err != nil {
			return d, indexError(err)
		}
		d.runs = append(d.runs, r)
	}
	d.freed = d.dequeued
	d.freed, err = d.upTo(db, m.compacted)
	return d, err
}

// deleteOthers deletes the index records that d does not use: those of an older release, of a
// discarded index, and of work that a restart has interrupted.
func (d diskIndex) deleteOthers(db pebbledb.DB) error {
	b := db.NewBatch()
	defer b.Close()
	unused := []pebbledb.Bounds{
		{Lower: []byte{oldIndexPrefix}, Upper: []byte{diskIndexPrefix}},
		{Lower: appendQueueKey(nil, d.total+1), Upper: queueBounds().Upper},
	}
	if d.horizon == 0 {
		unused[1].Lower = []byte(diskHeaderKey)
	}
	for _, keys := range unused {
		// A range deletion slows down reads until it is compacted, even if it deletes nothing.
		switch found, err := hasKeys(db.Reader, keys); {
		case err != nil:
			return indexError(err)
		case found:
			if err := b.DeleteRange(keys.Lower, keys.Upper); err != nil {
				return err
			}
		}
	}
	ids, err := keyrun.List(db.Reader)
	for _, id := range ids {
		if !slices.ContainsFunc(d.runs, func(r *keyrun.Run) bool { return r.ID == id }) {
			err = errors.Join(err, keyrun.Delete(b, id))
		}
	}
	if err != nil || b.Count() == 0 {
		return indexError(err)
	}
	return b.Commit()
}

func hasKeys(from pebbledb.Reader, keys pebbledb.Bounds) (bool, error) {
	it, err := from.NewIter(keys)
	if err != nil {
		return false, err
	}
	return it.First(), it.Close()
}

// keepSections divides memory among the sections of the runs. Small runs come first, because a
// search visits each run, and their filters save as many reads as those of a large one.
func keepSections(runs []*keyrun.Run, maxBytes int64) {
	for _, r := range slices.Backward(runs) {
		maxBytes = r.KeepSections(maxBytes)
	}
}

// weight returns the number of keys that existed at the horizon.
func (d diskIndex) weight() (keys int64) {
	for _, r := range d.runs {
		keys += r.Weight
	}
	return keys
}

var runIterators = sync.Pool{New: func() any { return new(keyrun.Iterator) }}

// find returns an entry that has the last change of key at or before a revision, or nil.
func (d diskIndex) find(from pebbledb.Reader, c *cache, key string, at int64) (*entry, error) {
	if len(d.runs) == 0 {
		return nil, nil
	}
	if e := c.stored.get(key, d.horizon); e != nil && e.main <= at {
		return e, nil
	}
	e, err := findInRuns(from, d.runs, key, at)
	if e != nil {
		c.misses.Add(1)
	}
	return e, err
}

func findInRuns(from pebbledb.Reader, runs []*keyrun.Run, key string, at int64) (*entry, error) {
	it := runIterators.Get().(*keyrun.Iterator)
	defer runIterators.Put(it)
	hash := keyrun.Hash(key)
	for _, r := range slices.Backward(runs) {
		var e *entry
		it.Reset(r, from, keyrun.Pages{})
		if r.First <= at && it.Find(key, hash) {
			e = storedEntry(it, key, true)
		}
		if e != nil && e.main > at {
			e = e.withChangeAt(it, at)
		}
		if e != nil || it.Err() != nil {
			return e, indexError(it.Err())
		}
	}
	return nil, nil
}

// storedEntry converts the latest change of key in a run. It returns nil after an error.
func storedEntry(it *keyrun.Iterator, key string, withValue bool) *entry {
	c := it.Change()
	if c == nil {
		return nil
	}
	e := &entry{
		key: key, main: c.Main, sub: c.Sub, create: c.Create, version: c.Version,
		sized: c.ValueBytes & valueBits,
	}
	if c.Deleted {
		e.sized |= deadBit
	}
	if c.Followed {
		e.sized |= followedBit
	}
	if c.Lease != 0 {
		e.more = &history{lease: c.Lease}
	}
	if c.HasValue && withValue {
		e.value.Store(new(bytes.Clone(c.Value)))
	}
	return e
}

// withChangeAt returns a copy of e with the last change at or before a revision that a run has for
// its key, or nil if there is none. The iterator must be at that key.
func (e *entry) withChangeAt(it *keyrun.Iterator, at int64) *entry {
	it.SkipTo(e.key, at)
	if !it.IsAt(e.key) {
		return nil
	}
	c := it.Change()
	if c == nil {
		return nil
	}
	return e.copyWith([]olderRevision{{c.Main, c.Sub, c.Deleted}})
}

// weightAt returns the number of keys in iv that the changes up to a revision leave. iv must not be
// empty or a single key.
func (d diskIndex) weightAt(
	ctx context.Context, from pebbledb.Reader, iv interval, at int64,
) (weight int64, err error) {
	it := runIterators.Get().(*keyrun.Iterator)
	defer runIterators.Put(it)
	for _, r := range d.runs {
		if r.First > at { // also true of an empty run
			continue
		}
		it.Reset(r, from, keyrun.Pages{})
		weight -= it.WeightBefore(iv.start)
		if iv.unbounded {
			weight += r.Weight
		} else {
			weight += it.WeightBefore(iv.end)
		}
		if r.Last > at && it.Err() == nil {
			it.Reset(r, from, keyrun.Pages{Since: at + 1, Until: iv.end})
			weight -= weightAfter(ctx, it, iv, at)
		}
		if it.Err() != nil {
			return 0, indexError(it.Err())
		}
	}
	return weight, context.Cause(ctx)
}

// weightAfter returns the total weight of the changes in iv that follow a revision.
func weightAfter(ctx context.Context, it *keyrun.Iterator, iv interval, at int64) (weight int64) {
	seen := 0
	for it.Seek(iv.start, keyrun.Newest); iv.containsPosition(it); it.Next() {
		if it.Main() > at {
			weight += it.Weight()
		}
		seen++
		if seen%cancelEvery == 0 && ctx.Err() != nil {
			break
		}
	}
	return weight
}

// containsPosition reports whether an iterator that has started in iv is still at a change in it.
func (iv interval) containsPosition(it *keyrun.Iterator) bool {
	if iv.single {
		return it.IsAt(iv.start)
	}
	return it.Valid() && (iv.unbounded || string(it.Key()) < iv.end)
}

// eachLeased calls visit for the keys that had a lease at the horizon.
func (d diskIndex) eachLeased(from pebbledb.Reader, visit func(key string, lease int64)) error {
	var it keyrun.Iterator
	for i, r := range d.runs {
		it.Reset(r, from, keyrun.Pages{Leased: true})
		for it.Seek("", keyrun.Newest); it.Valid(); it.Next() {
			if !it.HasLease() {
				continue
			}
			key := string(it.Key())
			newer, err := findInRuns(from, d.runs[i+1:], key, keyrun.Newest)
			if err != nil {
				return err
			}
			if c := it.Change(); c != nil && newer == nil {
				visit(key, c.Lease)
			}
		}
		if it.Err() != nil {
			return indexError(it.Err())
		}
	}
	return nil
}
