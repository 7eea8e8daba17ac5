package record

import (
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// pass reads many records of a snapshot, where possible without the block cache.
//
// A pebbledb.Scanner may miss keys, and sees pruned and later ones. Between the compaction revision
// and the latest revision, however, nothing is pruned, and each record has only two possible
// successors. The pass takes records from the Scanner only while each is one of those. It cannot
// miss the end of a transaction, because Pebble flushes a batch as a whole.
type pass struct {
	from   pebbledb.Reader
	tables *pebbledb.TableList // nil if the block cache holds the records
	meta   Meta
}

func newPass(from pebbledb.Reader) (pass, error) {
	p := pass{from: from}
	if err := p.meta.Read(from); err != nil {
		return pass{}, err
	}
	p.tables = from.ListTables(UpTo(p.meta.Revision), p.meta.Bytes)
	return p, nil
}

// each is like Each.
func (p pass) each(span Span, visit func(Revision, Record) error) error {
	rest := span.Bounds()
	if p.tables != nil && span.From > p.meta.Compacted && span.From <= p.meta.Revision {
		span.To = min(span.To, p.meta.Revision+1)
		last, err := p.eachInTables(span, visit)
		if err != nil {
			return err
		}
		if last != (Revision{}) {
			rest.Lower = After(last).Lower
		}
	}
	return Each(p.from, rest, visit)
}

// eachInTables visits the first records of a span, and returns the last of them, or zero. It leaves
// it to Each to report a malformed record.
func (p pass) eachInTables(
	span Span, visit func(Revision, Record) error,
) (last Revision, err error) {
	bounds := span.Bounds()
	tables := p.tables.Scan(bounds)
	defer tables.Close()
	target := bounds.Lower
	var buffer []byte
	for nextMain := span.From; ; nextMain = last.Main + 1 {
		key, value := tables.SeekGE(target)
		if key == nil {
			return last, nil
		}
		rev, keyErr := DecodeKey(key)
		r, valueErr := Decode(value, rev.Main)
		follows := rev == Revision{Main: nextMain} ||
			rev == Revision{Main: last.Main, Sub: last.Sub + 1}
		if keyErr != nil || valueErr != nil || !follows {
			return last, nil
		}
		if err := visit(rev, r); err != nil {
			return last, err
		}
		last = rev
		buffer = append(append(buffer[:0], key...), 0) // the lowest key after key
		target = buffer
	}
}
