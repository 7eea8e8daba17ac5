package record

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Each calls visit for the records within bounds, in revision order, and stops at the first
// error. The record is not expanded, and is valid only until visit returns.
func Each(from pebbledb.Reader, bounds pebbledb.Bounds, visit func(Revision, Record) error) error {
	it, err := from.NewIter(bounds)
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		rev, err := DecodeKey(it.Key())
		if err != nil {
			return err
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		r, err := Decode(value, rev.Main)
		if err != nil {
			return err
		}
		if err := visit(rev, r); err != nil {
			return err
		}
	}
	return it.Error()
}

// ErrPruned is returned for a revision that has no record. Either it was pruned after the caller
// had found it in the index, or the database is corrupt.
var ErrPruned = errors.New("indexed revision is missing from the database")

// Reader reads records by revision. It is fastest in ascending order.
type Reader struct {
	pebbledb.Iterator
	lastMain int64          // the main revision of the last call of Read
	key      [KeyBytes]byte // buffer for the key to search for
}

// NewReader returns a Reader, which the caller must close.
func NewReader(from pebbledb.Reader) (*Reader, error) {
	it, err := from.NewIter(pebbledb.Bounds{
		Lower: []byte{Prefix}, Upper: []byte{Prefix + 1},
	})
	if err != nil {
		return nil, fmt.Errorf("failed to read revisions: %w", err)
	}
	return &Reader{Iterator: it}, nil
}

// Read returns an encoded record, which is valid until the next call, or ErrPruned.
func (r *Reader) Read(rev Revision) ([]byte, error) {
	// One step finds an adjacent record. It also keeps Pebble from trying four steps before a seek,
	// which would often load another block in vain. The step ends after the next main revision, so
	// that it does not walk through a long sequence of deleted records.
	stepped := false
	if r.Valid() {
		stepped = r.NextBefore(AppendKey(r.key[:0], Revision{Main: r.lastMain + 2}))
	}
	r.lastMain = rev.Main
	want := AppendKey(r.key[:0], rev)
	found := stepped && bytes.Equal(r.Key(), want)
	if !found {
		// This includes a step that has failed. The seek reads again, and reports its own error.
		found = r.SeekGE(want) && bytes.Equal(r.Key(), want)
	}
	if !found {
		if err := r.Error(); err != nil {
			return nil, readError(rev, err)
		}
		return nil, ErrPruned
	}
	value, err := r.ValueAndErr()
	if err != nil {
		return nil, readError(rev, err)
	}
	return value, nil
}

func readError(rev Revision, err error) error {
	return fmt.Errorf("failed to read revision %+v: %w", rev, err)
}

// Get returns an encoded record, which is valid until the closer is called, or ErrPruned.
func Get(from pebbledb.Reader, rev Revision) ([]byte, io.Closer, error) {
	var key [KeyBytes]byte
	value, closer, err := from.Get(AppendKey(key[:0], rev))
	if errors.Is(err, pebbledb.ErrNotFound) {
		return nil, nil, ErrPruned
	}
	if err != nil {
		return nil, nil, readError(rev, err)
	}
	return value, closer, nil
}
