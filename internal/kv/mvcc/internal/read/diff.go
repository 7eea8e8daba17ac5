package read

import (
	"bytes"
	"cmp"
	"context"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// One call to Since ends once it has visited maxSkippedKeys keys or compared maxComparedBytes of
// values. Each comparison counts as at least MinComparedBytes.
const (
	maxComparedBytes = 32 << 20
	MinComparedBytes = 4 << 10
)

// DiffRequest requests the keys with a prefix that differ from their state at a revision.
type DiffRequest struct {
	Prefix   string
	Revision int64
	// From is the key at which to continue, as returned in Diff.Next, or "" to start at the
	// beginning.
	From string
	// Limit is the maximum number of differences to return. It must be positive.
	Limit int
}

// Diff is the result of a DiffRequest, in key order.
type Diff struct {
	// Revision is the latest revision, with which the requested one was compared.
	Revision    int64
	Differences []Difference
	// Changed is the last revision, up to the requested one, at which a key on this page was put or
	// deleted. It is 0 if no such revision is known.
	Changed int64
	// More is true if there may be further differences, starting at the key Next. It can be true
	// even if Differences is empty.
	More bool
	Next string
}

// Difference describes a key that was modified, deleted or created after the requested revision.
type Difference struct {
	Key string
	// Then is the key's mod revision as of the requested revision, or 0 if the key did not exist.
	Then int64
	// Now is the revision of the key's last change. Deleted is true if that change was a delete.
	Now     int64
	Deleted bool
}

// Since compares the current keys with those at q.Revision. A key that was rewritten with the same
// value counts as unchanged.
func (rd *Reader) Since(ctx context.Context, q DiffRequest) (*Diff, error) {
	pinned, snapshot := rd.pin()
	defer snapshot.Close()
	// Unlike in a range, revision 0 is the empty key space and not the latest revision.
	switch {
	case q.Revision > pinned.Meta.Revision:
		return nil, ErrFutureRev
	case q.Revision < pinned.Meta.Compacted:
		return nil, ErrCompacted
	}
	d := differ{source: pinned, at: q.Revision, left: pinned.Effort}
	d.result.Revision = pinned.Meta.Revision
	end := prefixEnd(q.Prefix)
	iv := index.Interval{Start: max(q.Prefix, q.From), End: end, Unbounded: end == ""}
	keys := pinned.Cursor(q.Revision, index.AllKeys)
	var compareErr error
	keys.Ascend(iv, func(e *index.Entry) bool {
		isExhausted := d.left.SkippedKeys <= 0 || d.left.ComparedBytes <= 0
		if isExhausted || len(d.result.Differences) == q.Limit {
			d.result.More = true
			d.result.Next = e.Key
			return false
		}
		compareErr = d.compare(ctx, e)
		return compareErr == nil
	})
	if err := cmp.Or(keys.Failure(), compareErr); err != nil {
		return nil, err
	}
	return &d.result, nil
}

// differ compares keys with their state at a revision.
type differ struct {
	source *Source // pinned
	at     int64
	left   Effort // what remains for this call
	result Diff
}

// compare adds the key of e to the result if it differs.
func (d *differ) compare(ctx context.Context, e *index.Entry) error {
	d.left.SkippedKeys--
	if d.left.SkippedKeys%index.CancelEvery == 0 && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	then, existed := e.At(d.at)
	d.result.Changed = max(d.result.Changed, then.Main)
	exists := !e.Dead()
	switch {
	case then == e.Revision():
		return nil // no change since
	case !existed && !exists:
		return nil // created and deleted since
	case existed && exists:
		same, err := d.compareValues(ctx, e, then)
		if err != nil {
			return err
		}
		if same {
			return nil
		}
	}
	difference := Difference{Key: e.Key, Now: e.Main, Deleted: !exists}
	if existed {
		difference.Then = then.Main
	}
	d.result.Differences = append(d.result.Differences, difference)
	return nil
}

// compareValues reports whether a key's current value equals its value at the given older revision.
// It deducts both sizes from the remaining effort.
func (d *differ) compareValues(
	ctx context.Context, e *index.Entry, then record.Revision,
) (bool, error) {
	both := selection{from: d.source.From,
		matches: []index.Match{{Entry: e, Rev: then}, e.Latest()}}
	kvs, err := both.fetch(ctx)
	if err != nil {
		return false, err
	}
	was, now := kvs[0].Value, kvs[1].Value
	d.left.ComparedBytes -= max(len(was)+len(now), MinComparedBytes)
	return bytes.Equal(was, now), nil
}
