package pebbledb

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

// Scanner reads ascending keys from the tables of a TableList, and allocates nothing for a block.
// It belongs to one goroutine. A nil Scanner finds nothing.
//
// It sees no memtable, so it may miss any key, and the caller then reads that from the database.
// A key that it does return has the right value, provided that the value changes only after a
// range deletion and DB.FlushDeletions.
type Scanner struct {
	state any // a *scan
}

type scan struct {
	files  *tableFiles
	bounds Bounds
	// unopened is sorted by the first key. open holds the tables that have keys left.
	unopened []listedTable
	open     []*scannedTable
	// deletions holds the range deletions within bounds of all tables that were opened.
	deletions []rangeDeletion
	buffers   block.BufferPool
	// failed ends the scan. The database reports the error, if the caller's own read meets it.
	failed bool
}

type scannedTable struct {
	reader   *sstable.Reader
	iterator sstable.Iterator
	// key is the key at the position of the iterator, and value its value.
	key   pebble.InternalKey
	value []byte
}

type rangeDeletion struct {
	Bounds
	// sequence is higher than the sequence numbers of the keys that are deleted.
	sequence pebble.SeqNum
}

// FlushDeletions must follow a range deletion whose keys may be written again, and read by a
// Scanner. Until the deletion is in a table, a Scanner would return the old values.
func (d DB) FlushDeletions() error {
	if d.CheckFlush() != nil {
		d.files.hasUnflushedDeletions.Store(true)
		return nil
	}
	return d.Flush()
}

// Scan returns a Scanner for the keys within bounds, neither of which may be nil. It returns nil if
// l is. The caller must close it.
func (l *TableList) Scan(b Bounds) *Scanner {
	if l == nil || l.files.hasUnflushedDeletions.Load() {
		return nil
	}
	s := &scan{files: l.files, bounds: b}
	for _, t := range l.tables {
		if bytes.Compare(t.first, b.Upper) < 0 && bytes.Compare(t.last, b.Lower) >= 0 {
			s.unopened = append(s.unopened, t)
		}
	}
	slices.SortFunc(s.unopened, func(a, b listedTable) int {
		return bytes.Compare(a.first, b.first)
	})
	s.buffers.Init(blockBuffers)
	return &Scanner{s}
}

// SeekGE returns the first key from target onward that the tables have, or nil. The results are
// valid until the next call. Keys before an earlier target are missed.
func (sc *Scanner) SeekGE(target []byte) (key, value []byte) {
	if sc == nil {
		return nil, nil
	}
	s := sc.state.(*scan)
	for i, t := range slices.Backward(s.open) {
		if bytes.Compare(t.key.UserKey, target) < 0 && !advance(s, t, target) {
			s.open = slices.Delete(s.open, i, i+1)
		}
	}
	first := firstTable(s)
	// A table that starts at or before the result can have a lower key, or delete the result.
	for len(s.unopened) > 0 && !s.failed {
		next := s.unopened[0]
		if first != nil && bytes.Compare(next.first, first.key.UserKey) > 0 {
			break
		}
		s.unopened = s.unopened[1:]
		if bytes.Compare(next.last, target) >= 0 {
			openScanned(s, next, target)
			first = firstTable(s)
		}
	}
	if first == nil || s.failed || !isCurrent(s, first.key) {
		return nil, nil
	}
	return first.key.UserKey, first.value
}

// Close releases the tables and the buffers.
func (sc *Scanner) Close() {
	if sc == nil {
		return
	}
	s := sc.state.(*scan)
	for _, t := range s.open {
		closeScanned(t)
	}
	s.buffers.Release()
}

// firstTable returns the table with the newest version of the lowest key, or nil.
func firstTable(s *scan) (first *scannedTable) {
	for _, t := range s.open {
		if first == nil {
			first = t
			continue
		}
		order := bytes.Compare(t.key.UserKey, first.key.UserKey)
		if order < 0 || (order == 0 && t.key.SeqNum() > first.key.SeqNum()) {
			first = t
		}
	}
	return first
}

// isCurrent reports whether a key has a value that no range deletion has removed.
func isCurrent(s *scan, key pebble.InternalKey) bool {
	for _, d := range s.deletions {
		isCovered := bytes.Compare(d.Lower, key.UserKey) <= 0 &&
			bytes.Compare(key.UserKey, d.Upper) < 0
		if isCovered && d.sequence > key.SeqNum() {
			return false
		}
	}
	return hasValue(key.Kind())
}

// openScanned adds a table to s.open, unless it has no key from target onward.
func openScanned(s *scan, listed listedTable, target []byte) {
	reader, err := openTable(s.files, listed, true)
	if err != nil {
		s.failed = true // a compaction may have replaced it
		return
	}
	env := sstable.ReadEnv{Block: block.ReadEnv{BufferPool: &s.buffers}}
	t := &scannedTable{reader: reader}
	t.iterator, err = reader.NewPointIter(context.Background(), sstable.IterOptions{
		Lower: s.bounds.Lower, Upper: s.bounds.Upper,
		Env: env, ReaderProvider: sstable.MakeTrivialReaderProvider(reader),
	})
	if err != nil {
		s.failed = true
		_ = reader.Close() // it was only read
		return
	}
	if readDeletions(s, reader, env) != nil {
		s.failed = true
	}
	if advance(s, t, target) {
		s.open = append(s.open, t)
	}
}

// readDeletions adds the range deletions of a table to s.deletions.
func readDeletions(s *scan, reader *sstable.Reader, env sstable.ReadEnv) error {
	it, err := reader.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, env)
	if it == nil {
		return err
	}
	defer it.Close()
	span, err := it.SeekGE(s.bounds.Lower)
	for span != nil && bytes.Compare(span.Start, s.bounds.Upper) < 0 {
		s.deletions = append(s.deletions, rangeDeletion{
			Bounds{bytes.Clone(span.Start), bytes.Clone(span.End)}, span.LargestSeqNum(),
		})
		span, err = it.Next()
	}
	return err
}

// advance moves a table to its first key from target onward. If there is none, it closes the table
// and returns false.
func advance(s *scan, t *scannedTable, target []byte) bool {
	// A sequential read needs only a step, which is faster than a search.
	move := t.iterator.Next
	if t.key.UserKey == nil {
		move = t.iterator.First
	}
	kv := move()
	if kv != nil && bytes.Compare(kv.K.UserKey, target) < 0 {
		kv = t.iterator.SeekGE(target, 0)
	}
	var err error
	if kv != nil {
		t.key = kv.K
		t.value, _, err = kv.Value(nil)
	}
	if kv != nil && err == nil {
		return true
	}
	if errors.Join(err, t.iterator.Error()) != nil {
		s.failed = true
	}
	closeScanned(t)
	return false
}

func closeScanned(t *scannedTable) {
	// The table was only read, and advance has seen any error of that.
	_ = t.iterator.Close()
	_ = t.reader.Close()
}
