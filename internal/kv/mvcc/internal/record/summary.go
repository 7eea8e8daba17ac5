package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// SummaryPrefix is the first byte of the Pebble key of a summary.
//
// A summary repeats consecutive records without their values, so that Open can build the index
// without reading those. Its Pebble key is that of the last record that it covered when it was
// written, with SummaryPrefix in place of Prefix. Its value is a sequence of:
//
//	main | sub | value length | head length | head: the record without its value
//
// Numbers are unsigned varints. Invariant: the summaries list exactly the records up to the key of
// the last summary. Prune therefore changes records and summaries in one batch.
//
// Summaries are derived data. Members write them independently, and no hash covers them.
const SummaryPrefix = 'k'

// SummaryKey returns the Pebble key of the summary that ends with a revision.
func SummaryKey(last Revision) []byte {
	key := AppendKey(nil, last)
	key[0] = SummaryPrefix
	return key
}

// DecodeSummaryKey returns the revision in the Pebble key of a summary, or ErrMalformed.
func DecodeSummaryKey(key []byte) (Revision, error) {
	if len(key) != KeyBytes {
		return Revision{}, fmt.Errorf("%w: key %x", ErrMalformed, key)
	}
	return revisionIn(key), nil
}

// SummariesFrom returns iterator bounds for the summaries that may list rev or later revisions.
func SummariesFrom(rev Revision) pebbledb.Bounds {
	return pebbledb.Bounds{Lower: SummaryKey(rev), Upper: []byte{SummaryPrefix + 1}}
}

// AppendSummarized appends a record to a summary.
func AppendSummarized(b []byte, rev Revision, r Record) []byte {
	var scratch [128]byte
	head := AppendHead(scratch[:0], rev.Main, r)
	numbers := [...]int64{rev.Main, int64(rev.Sub), int64(r.ValueBytes()), int64(len(head))}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return append(b, head...)
}

// EachSummarized calls visit for the records in a summary. encoded is the record's part of value.
func EachSummarized(
	key, value []byte, visit func(rev Revision, r Record, encoded []byte) error,
) error {
	last, err := DecodeSummaryKey(key)
	if err != nil {
		return err
	}
	var previous Revision
	for len(value) > 0 {
		d := decoder{rest: value}
		var rev Revision
		rev.Main = int64(d.number())
		rev.Sub = uint32(d.number())
		valueBytes := d.number()
		head := d.prefixedBytes()
		// The index and pruning both rely on the order, and the key must cover every record.
		inOrder := previous.Less(rev) && !last.Less(rev)
		if d.failed || !inOrder || valueBytes > MaxValueBytes {
			return fmt.Errorf("%w: summary %x after revision %+v", ErrMalformed, key, previous)
		}
		r, err := Decode(head, rev.Main)
		if err != nil {
			return fmt.Errorf("summary %x: %w", key, err)
		}
		r.OmittedBytes = int(valueBytes)
		encodedBytes := len(value) - len(d.rest)
		if err := visit(rev, r, value[:encodedBytes]); err != nil {
			return err
		}
		previous = rev
		value = d.rest
	}
	return nil
}

// LastSummarized returns the revision in the key of the last summary, or zero if there is none.
func LastSummarized(db pebbledb.Reader) (_ Revision, err error) {
	it, err := db.NewIter(SummariesFrom(Revision{}))
	if err != nil {
		return Revision{}, err
	}
	// Last also returns false after a read error, which Close then returns.
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.Last() {
		return Revision{}, nil
	}
	return DecodeSummaryKey(it.Key())
}

// EachHead is like Each for the main revisions in [from, to), but omits the values that summaries
// let it skip; see Record.OmittedBytes. Those revisions and the summaries must not change
// meanwhile.
func EachHead(db pebbledb.Reader, from, to int64, visit func(Revision, Record) error) error {
	return pass{from: db}.eachHead(Span{From: from, To: to}, visit)
}

// eachHead is like EachHead.
func (p pass) eachHead(span Span, visit func(Revision, Record) error) error {
	summarized, err := LastSummarized(p.from)
	if err != nil {
		return err
	}
	if summarized == (Revision{}) || span.From > summarized.Main {
		return p.each(span, visit)
	}
	if err := eachInSummaries(p.from, span.From, span.To, visit); err != nil {
		return err
	}
	if span.To <= summarized.Main {
		return nil
	}
	rest := span.Bounds()
	rest.Lower = After(summarized).Lower // the last summary may end within a transaction
	return Each(p.from, rest, visit)
}

// eachInSummaries calls visit for the summarized records of the main revisions in [from, to).
func eachInSummaries(
	db pebbledb.Reader, from, to int64, visit func(Revision, Record) error,
) (err error) {
	it, err := db.NewIter(SummariesFrom(Revision{Main: from}))
	if err != nil {
		return err
	}
	// A read error also ends the loop below, and Close then returns it.
	defer func() { err = errors.Join(err, it.Close()) }()
	// The first and the last summary may extend beyond the range.
	reachedEnd := false
	visitInRange := func(rev Revision, r Record, _ []byte) error {
		reachedEnd = rev.Main >= to
		if reachedEnd || rev.Main < from {
			return nil
		}
		return visit(rev, r)
	}
	for ok := it.First(); ok && !reachedEnd; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		if err := EachSummarized(it.Key(), value, visitInRange); err != nil {
			return err
		}
	}
	return nil
}
