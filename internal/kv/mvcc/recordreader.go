package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// recordReader reads records by revision. It is fastest in ascending order.
type recordReader struct {
	*pebble.Iterator
	at  int64 // the revision of the last record
	key [recordKeyBytes]byte
}

func newRecordReader(from pebble.Reader) (*recordReader, error) {
	it, err := from.NewIter(&pebble.IterOptions{
		LowerBound: []byte{recordPrefix}, UpperBound: []byte{recordPrefix + 1},
	})
	if err != nil {
		return nil, fmt.Errorf("failed to read revisions: %w", err)
	}
	return &recordReader{Iterator: it}, nil
}

// read returns an encoded record, which is valid until the next call, or errRevisionPruned.
func (r *recordReader) read(rev Revision) ([]byte, error) {
	// One step finds an adjacent record. It also keeps Pebble from trying four steps before a seek,
	// which would often load another block in vain. The limit ends the step among deleted records.
	stepped := r.Valid() &&
		r.NextWithLimit(appendRecordKey(r.key[:0], Revision{Main: r.at + 2})) == pebble.IterValid
	want := appendRecordKey(r.key[:0], rev)
	found := stepped && bytes.Equal(r.Key(), want) || r.SeekGE(want) && bytes.Equal(r.Key(), want)
	var value []byte
	err := r.Error()
	if r.at = rev.Main; found {
		value, err = r.ValueAndErr()
	} else if err == nil {
		return nil, errRevisionPruned
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read revision %+v: %w", rev, err)
	}
	return value, nil
}

// getRecord returns an encoded record, which is valid until the closer is called, or
// errRevisionPruned.
func getRecord(from pebble.Reader, rev Revision) ([]byte, io.Closer, error) {
	var key [recordKeyBytes]byte
	value, closer, err := from.Get(appendRecordKey(key[:0], rev))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil, errRevisionPruned
	}
	if err != nil {
		return nil, nil, fmt.Errorf("failed to read revision %+v: %w", rev, err)
	}
	return value, closer, nil
}
