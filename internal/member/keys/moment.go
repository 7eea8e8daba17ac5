package keys

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// changesPerSearch limits the changes that one search of the index lists.
const changesPerSearch = 10_000

// History is a store with the revisions since its last compaction: the member's own, or one that is
// being rebuilt from the archive.
type History interface {
	Revision() int64
	CompactRevision() int64
	NextAttribution(from int64) (revision int64, encoded string, err error)
	Changes(
		of mvcc.Selection, from, to int64, limit int,
	) (_ []mvcc.Revision, next int64, err error)
	Events(changes []mvcc.Revision, maxBytes int) (_ []mvcc.Event, n int, err error)
	Previous(key []byte, revision int64) (*mvccpb.KeyValue, error)
}

// timeOf returns the time of a revision in Unix milliseconds, or 0 if it has none. Changes have no
// time if etcd made them, and a restore leaves a revision without any change.
func timeOf(h History, revision int64) (int64, error) {
	found, source, err := h.NextAttribution(revision)
	if err != nil || found != revision {
		return 0, err
	}
	return attribution.UnixMillis(source), nil
}

// revisionAt returns the revision at which a range has the changes up to a time, and no later ones.
// known is a revision that is known to have existed by then, or 0.
//
// It returns a tooEarlyError if the time may precede what the store can show, and an
// ambiguousTimeError if the range has changes that may have been made before or after it.
func revisionAt(
	ctx context.Context, h History, keys mvcc.Selection, millis, known int64,
) (int64, error) {
	for {
		compacted := h.CompactRevision()
		revision, err := searchRevision(ctx, h, keys, millis, known)
		// The compaction need not have reached the time, so only another search can tell.
		isOvertaken := errors.Is(err, mvcc.ErrCompacted) && h.CompactRevision() > compacted
		if !isOvertaken {
			return revision, err
		}
	}
}

// searchRevision is one attempt of revisionAt.
func searchRevision(
	ctx context.Context, h History, keys mvcc.Selection, millis, known int64,
) (int64, error) {
	oldest := max(h.CompactRevision(), 1)
	c, err := searchTime(h, millis)
	if err != nil {
		return 0, err
	}
	c.last = max(c.last, oldest)
	if c.first < known && known <= c.last {
		c.first = known
	}
	at, err := timeOf(h, c.first)
	if err != nil {
		return 0, err
	}
	// A concurrent compaction may have removed records, which misleads the search.
	if compacted := h.CompactRevision(); c.first < compacted {
		return 0, tooEarlyError{max(c.last, compacted), millis}
	}
	// Revision 1 is the empty store, which precedes everything.
	if existed := c.first == 1 || c.first == known || at != 0; !existed {
		return 0, tooEarlyError{c.last, millis}
	}
	if err := checkUnambiguous(ctx, h, keys, millis, c); err != nil {
		return 0, err
	}
	return alignWithRange(ctx, h, keys, millis, c.first)
}

// checkUnambiguous accepts several candidates if the range is the same in all of them, or if its
// changes are only as much out of order as right clocks make them.
func checkUnambiguous(
	ctx context.Context, h History, keys mvcc.Selection, millis int64, c candidates,
) error {
	first, err := nextChange(ctx, h, keys, c.first+1, c.last)
	if err != nil || first == 0 {
		return err
	}
	last, err := lastChange(ctx, h, keys, first, c.last)
	if err != nil {
		return err
	}
	for _, revision := range []int64{first, last} {
		at, err := timeOf(h, revision)
		if err != nil {
			return err
		}
		if max(at-millis, millis-at) > maxDisorderMillis {
			return ambiguousTimeError{candidates{first - 1, last}, millis}
		}
	}
	return nil
}

// alignWithRange moves a revision until the last change of the range up to it is not after the
// time, and the next one is. Times are not quite in the order of revisions, because each member
// stamps the requests that it receives. A change that is further out of order has a wrong time.
func alignWithRange(
	ctx context.Context, h History, keys mvcc.Selection, millis, revision int64,
) (int64, error) {
	// isWithin reports whether a change has a time in (from, from+maxDisorderMillis].
	isWithin := func(change, from int64) (bool, error) {
		at, err := timeOf(h, change)
		return at > from && at <= from+maxDisorderMillis && at != 0, err
	}
	for {
		last, err := lastChange(ctx, h, keys, max(h.CompactRevision(), 1)+1, revision)
		if err != nil {
			return 0, err
		}
		if last == 0 {
			break
		}
		isLate, err := isWithin(last, millis)
		if err != nil {
			return 0, err
		}
		if !isLate {
			break
		}
		revision = last - 1
	}
	for newest := h.Revision(); ; {
		next, err := nextChange(ctx, h, keys, revision+1, newest)
		if err != nil || next == 0 {
			return revision, err
		}
		isEarly, err := isWithin(next, millis-maxDisorderMillis)
		if err != nil || !isEarly {
			return revision, err
		}
		revision = next
	}
}

// nextChange returns the first revision in [from, to] that changes a range, or 0.
func nextChange(
	ctx context.Context, h History, keys mvcc.Selection, from, to int64,
) (int64, error) {
	for from <= to && ctx.Err() == nil {
		changes, next, err := h.Changes(keys, from, to, 1)
		if err != nil {
			return 0, err
		}
		if len(changes) > 0 {
			return changes[0].Main, nil
		}
		from = next
	}
	return 0, context.Cause(ctx)
}

// lastChange returns the last revision in [from, to] that changes a range, or 0.
func lastChange(
	ctx context.Context, h History, keys mvcc.Selection, from, to int64,
) (int64, error) {
	changes, err := lastChanges(ctx, h, keys, from, to, 1)
	if len(changes) == 0 {
		return 0, err
	}
	return changes[0].Main, nil
}

// lastChanges returns the last n changes of a range in the revisions [from, to], oldest first. The
// index lists changes only forward, so it searches growing windows that end where the previous one
// began.
func lastChanges(
	ctx context.Context, h History, keys mvcc.Selection, from, to int64, n int,
) (found []mvcc.Revision, err error) {
	// The first window is short, because each of its revisions can be a large transaction.
	const growth, changesPerRevision = 4, 64
	width := int64(n/changesPerRevision + 1)
	for ; from <= to && len(found) < n; width = min(width, to/growth) * growth {
		start := max(from, to-max(width, 1)+1)
		var window []mvcc.Revision
		for next := start; next <= to; {
			if err := context.Cause(ctx); err != nil {
				return nil, err
			}
			var changes []mvcc.Revision
			changes, next, err = h.Changes(keys, next, to, changesPerSearch)
			if err != nil {
				return nil, err
			}
			window = append(window, changes...)
			window = window[max(0, len(window)-(n-len(found))):]
		}
		found = slices.Concat(window, found)
		to = start - 1
	}
	return found, nil
}

// tooEarlyError is returned for a time that may precede the oldest revision with a known time.
type tooEarlyError struct{ revision, millis int64 }

func (e tooEarlyError) Error() string {
	return fmt.Sprintf("the history up to revision %d has been compacted or has no times, and "+
		"%s may be within it", e.revision, formatMillis(e.millis))
}

// ambiguousTimeError is returned for a time that wrong clocks keep from identifying one revision.
// It wraps ErrNoHistory.
type ambiguousTimeError struct {
	candidates
	millis int64
}

func (e ambiguousTimeError) Unwrap() error { return ErrNoHistory }

func (e ambiguousTimeError) Error() string {
	return fmt.Sprintf("%v: a clock was wrong, so %s may refer to any revision from %d to %d: "+
		`run "kvorum history" with --since %d --until %[4]d, and specify a revision`,
		ErrNoHistory, formatMillis(e.millis), e.first, e.last, e.first+1)
}

func formatMillis(millis int64) string {
	return time.UnixMilli(millis).UTC().Format(time.RFC3339Nano)
}
