package store

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// tableWrite is a write that an SSTable holds: a put, a deletion, or the deletion of a range.
type tableWrite struct {
	key, value []byte
	end        []byte // the exclusive end of a deleted range, or nil for a single key
	deleted    bool
	seq        pebble.SeqNum // the later write has the higher number
}

// salvageTable calls visit for the readable writes of a table, and returns the ranges of the rest.
// The arguments of visit are valid until it returns.
func salvageTable(fs vfs.FS, t sstableInfo, visit func(tableWrite) error) ([]mvcc.Gap, error) {
	whole := []mvcc.Gap{t.keys}
	f, err := fs.Open(t.path)
	if diskerr.IsLost(err) {
		return whole, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	reader, layout, layoutErr := tableContent{f, info}.open()
	if layoutErr != nil {
		return whole, nil //nolint:nilerr // the gap reports it
	}
	defer reader.Close()
	ends, indexErr := blockEnds(reader, layout)
	if indexErr != nil {
		return whole, nil //nolint:nilerr // the gap reports it
	}
	gaps, err := salvageBlocks(reader, t.keys, ends, visit)
	if err != nil {
		return nil, err
	}
	ranges, rangesErr := deletedRanges(reader)
	for _, deletion := range ranges {
		if err := visit(deletion); err != nil {
			return nil, err
		}
	}
	if rangesErr != nil {
		return whole, nil //nolint:nilerr // any key of the table may have been deleted
	}
	return gaps, nil
}

// blockEnds returns an inclusive upper bound for the keys of each data block.
func blockEnds(r *sstable.Reader, layout *sstable.Layout) ([][]byte, error) {
	var ends [][]byte
	for _, handle := range layout.Index {
		separators, err := readSeparators(r, handle)
		if err != nil {
			return nil, err
		}
		ends = append(ends, separators...)
	}
	return ends, nil
}

// readSeparators returns the keys of one index block.
func readSeparators(r *sstable.Reader, handle block.Handle) ([][]byte, error) {
	// The iterator below decodes the block itself, and needs no cached metadata.
	skipMetadata := func(*block.Metadata, []byte) error { return nil }
	index, err := r.BlockReader().Read(context.Background(), block.NoReadEnv, nil, handle,
		blockkind.Metadata, skipMetadata)
	if err != nil {
		return nil, err
	}
	defer index.Release()
	var it colblk.IndexIter
	if err := it.Init(r.Comparer, index.BlockData(), sstable.NoTransforms); err != nil {
		return nil, err
	}
	var separators [][]byte
	for ok := it.First(); ok; ok = it.Next() {
		separators = append(separators, bytes.Clone(it.Separator()))
	}
	return separators, nil
}

// salvageBlocks reads the data blocks. After an error, it continues beyond the next end of a block.
// A gap reaches from one readable key to the next, or to the bounds of the table.
func salvageBlocks(
	r *sstable.Reader, bounds mvcc.Gap, ends [][]byte, visit func(tableWrite) error,
) (gaps []mvcc.Gap, err error) {
	last := bytes.Clone(bounds.First) // the last readable key
	inGap := false                    // the last of gaps still reaches to the end of the table
	from := []byte{}
	// Each attempt after the first consumes at least one of ends, which limits the loop.
	for {
		complete := readFrom(r, from, func(w tableWrite) bool {
			last = append(last[:0], w.key...)
			if inGap {
				gaps[len(gaps)-1].Last = bytes.Clone(w.key)
				inGap = false
			}
			err = visit(w)
			return err == nil
		})
		if complete || err != nil {
			return gaps, err
		}
		if !inGap { // adjacent corrupt blocks form one gap
			gaps = append(gaps, mvcc.Gap{First: bytes.Clone(last), Last: bounds.Last})
			inGap = true
		}
		// The last readable key may be in the intact block before the corrupt one. The next attempt
		// then starts in the corrupt block and fails at once, and the attempt after it skips that.
		next, _ := slices.BinarySearchFunc(ends, last, bytes.Compare)
		if next == len(ends) {
			return gaps, nil
		}
		from = keyAfter(ends[next])
		ends = ends[next+1:]
	}
}

// readFrom calls visit for the puts and deletions from a key on, and reports whether it reached the
// end of the table.
func readFrom(r *sstable.Reader, from []byte, visit func(tableWrite) bool) (complete bool) {
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return false
	}
	defer it.Close()
	for kv := it.SeekGE(from, 0); kv != nil; kv = it.Next() {
		value, _, valueErr := kv.Value(nil)
		if valueErr != nil {
			return false
		}
		kind := kv.Kind()
		isPut := kind == pebble.InternalKeyKindSet || kind == pebble.InternalKeyKindSetWithDelete
		w := tableWrite{key: kv.K.UserKey, value: value, seq: kv.SeqNum(), deleted: !isPut}
		if !visit(w) {
			return false
		}
	}
	return it.Error() == nil
}

// deletedRanges returns the range deletions of a table, which are in a block of their own.
func deletedRanges(r *sstable.Reader) (all []tableWrite, err error) {
	it, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms,
		sstable.NoReadEnv)
	if it == nil || err != nil {
		return nil, err
	}
	defer it.Close()
	span, err := it.First()
	for span != nil {
		all = append(all, tableWrite{
			key: bytes.Clone(span.Start), end: bytes.Clone(span.End), deleted: true,
			seq: span.LargestSeqNum(),
		})
		span, err = it.Next()
	}
	return all, err
}

func (w tableWrite) addTo(b pebbledb.Batch) error {
	switch {
	case w.end != nil:
		return b.DeleteRange(w.key, w.end)
	case w.deleted:
		return b.Delete(w.key)
	}
	return b.Set(w.key, w.value)
}
