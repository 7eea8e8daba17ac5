package pebbledb

import (
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// ErrNotFound is returned by Get for a key that does not exist.
var ErrNotFound = pebble.ErrNotFound

// Reader reads from a database, a snapshot or an indexed batch.
type Reader struct {
	source any         // a pebble.Reader
	files  *tableFiles // nil for a batch
}

// Get returns the value of a key, or ErrNotFound. The value is valid until the closer is called.
func (r Reader) Get(key []byte) ([]byte, io.Closer, error) {
	return r.source.(pebble.Reader).Get(key)
}

// Bounds selects the keys in [Lower, Upper). A nil bound leaves that end open.
type Bounds struct{ Lower, Upper []byte }

// NewIter returns an iterator that is not positioned yet. The caller must close it.
func (r Reader) NewIter(b Bounds) (Iterator, error) {
	options := &pebble.IterOptions{LowerBound: b.Lower, UpperBound: b.Upper}
	it, err := r.source.(pebble.Reader).NewIter(options)
	return Iterator{it}, err
}

// Snapshot is a view of a database that later writes do not affect.
type Snapshot struct{ Reader }

// IsZero reports whether s is the zero value, which refers to no snapshot.
func (s Snapshot) IsZero() bool { return s.source == nil }

// Close allows the database to discard the data that only the snapshot needs.
func (s Snapshot) Close() error { return s.source.(*pebble.Snapshot).Close() }

// Iterator iterates over keys in order. It is not safe for concurrent use. The methods that move it
// report whether it is at a key. They also return false after an error, which Error and Close
// return.
type Iterator struct {
	iterator any // a *pebble.Iterator
}

func unwrapIterator(it Iterator) *pebble.Iterator { return it.iterator.(*pebble.Iterator) }

// First moves to the first key.
func (it Iterator) First() bool { return unwrapIterator(it).First() }

// Last moves to the last key.
func (it Iterator) Last() bool { return unwrapIterator(it).Last() }

// Next moves to the next key.
func (it Iterator) Next() bool { return unwrapIterator(it).Next() }

// NextBefore is like Next, but may give up at limit, so that it does not skip many deleted keys.
func (it Iterator) NextBefore(limit []byte) bool {
	return unwrapIterator(it).NextWithLimit(limit) == pebble.IterValid
}

// Prev moves to the previous key.
func (it Iterator) Prev() bool { return unwrapIterator(it).Prev() }

// SeekGE moves to the first key that is greater than or equal to key.
func (it Iterator) SeekGE(key []byte) bool { return unwrapIterator(it).SeekGE(key) }

// Valid reports whether the iterator is at a key.
func (it Iterator) Valid() bool { return unwrapIterator(it).Valid() }

// Key returns the current key, which is valid until the next move.
func (it Iterator) Key() []byte { return unwrapIterator(it).Key() }

// ValueAndErr returns the current value, which is valid until the next move.
func (it Iterator) ValueAndErr() ([]byte, error) { return unwrapIterator(it).ValueAndErr() }

// Value is like ValueAndErr, but leaves the error to Error and Close.
func (it Iterator) Value() []byte {
	value, _ := it.ValueAndErr()
	return value
}

// Error returns the error that has ended the iteration, if any.
func (it Iterator) Error() error { return unwrapIterator(it).Error() }

// Close releases the iterator, and returns the same error as Error.
func (it Iterator) Close() error { return unwrapIterator(it).Close() }
