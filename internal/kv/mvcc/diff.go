package mvcc

import (
	"bytes"
	"cmp"
	"context"
)

// One call to Since visits at most maxSkippedKeys keys and compares at most maxComparedBytes of
// values. Each comparison counts as at least minComparedBytes.
const (
	maxComparedBytes = 32 << 20
	minComparedBytes = 4 << 10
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
func (s *State) Since(ctx context.Context, q DiffRequest) (*Diff, error) {
	return s.since(ctx, q, maxSkippedKeys, maxComparedBytes)
}

func (s *State) since(ctx context.Context, q DiffRequest, maxSkipped, compareBudget int) (*Diff,
	error) {
	c, snapshot := s.pin()
	defer snapshot.Close()
	switch {
	case q.Revision > c.meta.revision:
		return nil, ErrFutureRev
	case q.Revision < c.meta.compacted:
		return nil, ErrCompacted
	}
	past := &Diff{Revision: c.meta.revision}
	end := prefixEnd(q.Prefix)
	keys := interval{start: max(q.Prefix, q.From), end: end, unbounded: end == ""}
	all := c.cursor(q.Revision, true)
	var err error
	all.ascend(keys, func(e *entry) bool {
		if len(past.Differences) == q.Limit || maxSkipped <= 0 || compareBudget <= 0 {
			past.More, past.Next = true, e.key
			return false
		}
		if maxSkipped--; maxSkipped%cancelEvery == 0 && ctx.Err() != nil {
			err = context.Cause(ctx)
			return false
		}
		then, existed := e.at(q.Revision)
		past.Changed = max(past.Changed, then.Main)
		if then == e.revision() || !existed && e.dead() {
			return true
		}
		if existed && !e.dead() {
			same, size, failed := c.sameValue(ctx, e, then)
			if compareBudget -= size; same || failed != nil {
				err = failed
				return err == nil
			}
		}
		d := Difference{Key: e.key, Now: e.main, Deleted: e.dead()}
		if existed {
			d.Then = then.Main
		}
		past.Differences = append(past.Differences, d)
		return true
	})
	if err := cmp.Or(all.failure(), err); err != nil {
		return nil, err
	}
	return past, nil
}

// sameValue reports whether a key's current value equals its value at the given older revision, and
// returns the cost of the comparison in bytes.
func (s *State) sameValue(ctx context.Context, e *entry, then Revision) (bool, int, error) {
	p := plan{from: s.source(), matches: []match{{e, then}, {e, e.revision()}}}
	kvs, err := p.fetch(ctx)
	if err != nil {
		return false, 0, err
	}
	was, now := kvs[0].Value, kvs[1].Value
	return bytes.Equal(was, now), max(len(was)+len(now), minComparedBytes), nil
}
