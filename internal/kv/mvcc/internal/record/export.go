package record

import (
	"math"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Change is one revision of one key, in the form used for export and import.
type Change struct {
	Revision
	// Tombstone is true if the key was deleted. KV then has only Key set.
	Tombstone bool
	KV        *mvccpb.KeyValue
	// Attribution identifies the source of the change. It is opaque to this package, and may be
	// empty.
	Attribution []byte
}

// Changes calls visit for every revision in from, which is a database or a snapshot, in revision
// order. This includes compacted revisions that have not been pruned yet. It stops at the first
// error. The Change is valid only until visit returns.
func Changes(from pebbledb.Reader, visit func(Change) error) error {
	all := pebbledb.Bounds{
		Lower: []byte{Prefix}, Upper: []byte{Prefix + 1},
	}
	var changes ChangeBuffer
	return Each(from, all, func(rev Revision, r Record) error {
		if err := r.Expand(&changes.value); err != nil {
			return err
		}
		return visit(changes.of(rev, &r))
	})
}

// ChangeBuffer holds the memory of one Change at a time.
type ChangeBuffer struct {
	kv    mvccpb.KeyValue
	value []byte
}

// Decode returns an encoded record as a Change, which is valid until the next call.
func (b *ChangeBuffer) Decode(rev Revision, encoded []byte) (Change, error) {
	r, err := Decode(encoded, rev.Main)
	if err == nil {
		err = r.Expand(&b.value)
	}
	if err != nil {
		return Change{}, err
	}
	return b.of(rev, &r), nil
}

// of returns a record as a Change that aliases it. If the record lacks its value, that of the
// Change only has the right length.
func (b *ChangeBuffer) of(rev Revision, r *Record) Change {
	if r.OmittedBytes > 0 {
		b.value = slices.Grow(b.value[:0], r.OmittedBytes)
		r.Value = b.value[:r.OmittedBytes]
	}
	r.Fill(&b.kv, rev.Main)
	if r.Tombstone {
		b.kv.ModRevision = 0
	}
	return Change{Revision: rev, Tombstone: r.Tombstone, KV: &b.kv, Attribution: r.Attribution}
}

// Detail selects what EncodeChanges provides of each value.
type Detail int

const (
	// Values provides the content.
	Values Detail = iota
	// ValueSizes provides any content of the right length, and reads summaries where it can.
	ValueSizes
)

// EncodeChanges is a faster form of Changes. It calls encode, which appends to a buffer, on up to
// readers goroutines, and passes the output to visit in order; see InBatches.
func EncodeChanges(
	from pebbledb.Reader, detail Detail, readers int,
	encode func([]byte, Change) []byte, visit func([]byte) error,
) error {
	records, err := newPass(from)
	if err != nil {
		return err
	}
	return InBatches(from, Span{To: math.MaxInt64}, readers, func(span Span, out *Batch) error {
		var changes ChangeBuffer
		add := func(rev Revision, r Record) error {
			if detail == Values {
				if err := r.Expand(&changes.value); err != nil {
					return err
				}
			}
			out.Bytes = encode(out.Bytes, changes.of(rev, &r))
			return out.EndRecord()
		}
		if detail == Values {
			return records.each(span, add)
		}
		return records.eachHead(span, add)
	}, visit)
}
