package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// KeysHash is the result of HashAt.
type KeysHash struct {
	Hash uint32
	// Revision is the last revision that the hash covers. CompactRevision and Newest are the
	// compaction revision and the latest revision at the time of the call.
	Revision, CompactRevision, Newest int64
}

// HashScope selects the revisions that HashAt includes.
type HashScope int

const (
	// HashHistory includes all revisions that have not been compacted. Stores with the same
	// content, revision and compaction revision have the same hash.
	HashHistory HashScope = iota
	// HashRetained includes only what a compaction at the given revision would retain: the keys as
	// of that revision, and the tombstones written at it. The hash is therefore the same before and
	// after that compaction, and on stores with different compaction revisions.
	HashRetained
)

// HashAt returns the CRC-32C of the stored records up to rev, or up to the latest revision if rev
// is 0. A negative rev is not an error: it covers no records, so its hash is 0. The result depends
// neither on attribution nor on how far pruning has progressed.
//
// HashAt reads a snapshot, so it does not block writes. It needs a bounded amount of memory. It is
// safe for concurrent use.
func (rd *Reader) HashAt(ctx context.Context, rev int64, of HashScope) (h KeysHash, err error) {
	pinned, snapshot := rd.pin()
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	h = KeysHash{Revision: rev, CompactRevision: pinned.Meta.Compacted,
		Newest: pinned.Meta.Revision}
	switch {
	case rev < 0:
		return h, nil
	case rev == 0:
		h.Revision = h.Newest
	case rev < h.CompactRevision:
		return h, ErrCompacted
	case rev > h.Newest:
		return h, ErrFutureRev
	}
	// Before the first compaction, the compaction revision is -1. No record has revision 0, so a
	// compaction at 0 is equivalent, and can be encoded as the bound of a scan.
	compacted := max(h.CompactRevision, 0)
	how := hashReads{readers: 1} // members compare their histories in the background
	if of == HashRetained {
		compacted = h.Revision
		how.readers = pinned.Readers
		how.tables = pinned.snapshot.ListTables(record.UpTo(h.Revision), pinned.Meta.Bytes)
	}
	h.Hash, err = pinned.hashRecords(ctx, compacted, h.Revision, how)
	if err != nil {
		return h, fmt.Errorf("failed to hash the keys: %w", err)
	}
	return h, nil
}

// hashReads selects how a hash reads its records.
type hashReads struct {
	readers int                 // see Source.Readers
	tables  *pebbledb.TableList // if set, it keeps most reads out of the block cache
}

// hashRecords hashes the records up to revision last that a compaction at revision compacted
// retains, as if they had no attribution and were not compressed. s must be pinned.
func (s *Source) hashRecords(
	ctx context.Context, compacted, last int64, how hashReads,
) (sum uint32, err error) {
	// hash adds the records that each provides for the spans of all.
	hash := func(all record.Span, each func(record.Span, recordVisitor) error) error {
		read := func(span record.Span, out *record.Batch) error {
			var buffer []byte
			return each(span, func(rev record.Revision, r record.Record) error {
				if err := r.Expand(&buffer); err != nil {
					return err
				}
				r.Attribution = nil
				out.Bytes = record.Append(record.AppendKey(out.Bytes, rev), rev.Main, r)
				return out.EndRecord()
			})
		}
		add := func(batch []byte) error {
			sum = crc32.Update(sum, castagnoli, batch)
			return context.Cause(ctx)
		}
		return record.InBatches(s.snapshot.Reader, all, how.readers, read, add)
	}
	// Pebble may also have records that await pruning, so the revisions before the compaction come
	// from the index, in sets that fit into memory. The last set covers revision compacted. If that
	// is 0, no key existed, and a scan of the index would find nothing.
	var set revisionSet
	for from := int64(0); compacted > 0 && from <= compacted; {
		var end int64
		set, end, err = s.listRetained(ctx, compacted, from)
		if err != nil {
			return 0, err
		}
		sorted := set.sorted()
		err = hash(record.Span{From: from, To: min(end, compacted)},
			func(span record.Span, visit recordVisitor) error {
				return s.eachRecord(sorted.within(span), how.tables, visit)
			})
		if err != nil {
			return 0, err
		}
		from = end
	}
	// From the compaction revision on, all records count, with one exception.
	err = hash(record.Span{From: compacted, To: last + 1},
		func(span record.Span, visit recordVisitor) error {
			return record.Each(s.snapshot.Reader, span.Bounds(),
				func(rev record.Revision, r record.Record) error {
					isReplacedPut := rev.Main == compacted && !r.Tombstone && !set.has(rev)
					if isReplacedPut {
						return nil // a later change in its own transaction has made it obsolete
					}
					return visit(rev, r)
				})
		})
	return sum, err
}

type recordVisitor = func(record.Revision, record.Record) error

// listRetained returns the revisions in [from, end) of the keys that existed at revision at. It
// lowers end until the set fits into memory. from must be a multiple of tileRevisions, and so is
// end. s must be pinned.
func (s *Source) listRetained(
	ctx context.Context, at, from int64,
) (set revisionSet, end int64, err error) {
	maxTiles := int(s.memoryLimits().HashBytes / tileBytes)
	tiles := (at-from)/tileRevisions + 1 // up to the one that contains at
	end = from + tiles*tileRevisions
	set = make(revisionSet)
	visited := 0
	err = s.ForPass(s.KeyCount()).AscendAt(index.Interval{Unbounded: true}, at, index.WithoutValues,
		func(e *index.Entry) bool {
			rev, exists := e.At(at)
			if exists && from <= rev.Main && rev.Main < end {
				set.add(rev)
			}
			// The revisions that are given up here are listed by the next call.
			for len(set) > maxTiles && tiles > 1 {
				tiles /= 2
				end = from + tiles*tileRevisions
				set.deleteFrom(end)
			}
			visited++
			isCanceled := visited%index.CancelEvery == 0 && ctx.Err() != nil
			return !isCanceled
		})
	return set, end, cmp.Or(err, context.Cause(ctx))
}

// tableReadRecords limits the records of one read from a pebbledb.TableList.
const tableReadRecords = 8192

// eachRecord calls visit for the records of ascending revisions. tables may be nil.
func (s *Source) eachRecord(
	revisions iter.Seq[record.Revision], tables *pebbledb.TableList, visit recordVisitor,
) error {
	records, err := record.NewReader(s.snapshot.Reader)
	if err != nil {
		return err
	}
	defer records.Close()
	valueBytes := int(s.Meta.Bytes / max(s.KeyCount(), 1))
	var list []record.Revision
	for rev := range revisions {
		list = append(list, rev)
		if len(list) < tableReadRecords {
			continue
		}
		if err := readInOrder(list, valueBytes, tables, records, visit); err != nil {
			return err
		}
		list = list[:0]
	}
	return readInOrder(list, valueBytes, tables, records, visit)
}

// readInOrder takes the records that tables provides in their turn, and the others from records.
func readInOrder(
	list []record.Revision, valueBytes int, tables *pebbledb.TableList, records *record.Reader,
	visit recordVisitor,
) error {
	next := 0 // the first record that has not been visited
	visitNext := func(value []byte) error {
		rev := list[next]
		next++
		r, err := record.Decode(value, rev.Main)
		if err != nil {
			return err
		}
		return visit(rev, r)
	}
	readUpTo := func(end int) error {
		for next < end {
			value, err := records.Read(list[next])
			if errors.Is(err, record.ErrPruned) {
				next++
				continue // the hash then differs from the other members', which raises the alarm
			}
			if err != nil {
				return err
			}
			if err := visitNext(value); err != nil {
				return err
			}
		}
		return nil
	}
	if tables == nil {
		return readUpTo(len(list))
	}
	keys := make([][]byte, len(list))
	buffer := make([]byte, 0, len(list)*record.KeyBytes)
	for i, rev := range list {
		buffer = record.AppendKey(buffer, rev)
		keys[i] = buffer[i*record.KeyBytes:]
	}
	_, err := tables.Read(keys, valueBytes, func(i int, value []byte) error {
		if i < next {
			return nil // a table with later revisions came first
		}
		if err := readUpTo(i); err != nil {
			return err
		}
		return visitNext(value)
	})
	if err != nil {
		return err
	}
	return readUpTo(len(list))
}
