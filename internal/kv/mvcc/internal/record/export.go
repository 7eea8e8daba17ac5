package record

import (
	"math"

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
	var buffer []byte
	return Each(from, all, func(rev Revision, r Record) error {
		if err := r.Expand(&buffer); err != nil {
			return err
		}
		return visit(r.change(rev))
	})
}

// change returns the record as a Change that aliases it.
func (r Record) change(rev Revision) Change {
	c := Change{Revision: rev, Tombstone: r.Tombstone, Attribution: r.Attribution}
	if r.Tombstone {
		c.KV = &mvccpb.KeyValue{Key: r.Key}
	} else {
		c.KV = r.KeyValue(rev.Main)
	}
	return c
}

// ChangeSizes is like Changes, but only the length of each value is meaningful, not its content. It
// reads summaries instead of records where it can, so from must not change meanwhile.
func ChangeSizes(from pebbledb.Reader, visit func(Change) error) error {
	var zeros []byte
	return EachHead(from, 0, math.MaxInt64, func(rev Revision, r Record) error {
		if r.OmittedBytes > len(zeros) {
			zeros = make([]byte, r.OmittedBytes)
		}
		if r.OmittedBytes > 0 {
			r.Value = zeros[:r.OmittedBytes]
		}
		return visit(r.change(rev))
	})
}

// Attributions is like ChangeSizes, but visits only the attribution of the revisions that have one.
func Attributions(from pebbledb.Reader, visit func(Revision, []byte) error) error {
	return EachHead(from, 0, math.MaxInt64, func(rev Revision, r Record) error {
		if len(r.Attribution) == 0 {
			return nil
		}
		return visit(rev, r.Attribution)
	})
}
