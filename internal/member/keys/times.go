package keys

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// RevisionAt returns the revision that was current at a time. Any user may call it. It does not
// read the archive, and returns 0 for a time that only the archive may have.
func (s *Service) RevisionAt(ctx context.Context, at time.Time) (int64, error) {
	if err := s.Auth.RequireUser(ctx); err != nil {
		return 0, err
	}
	all := mvcc.Selection{Key: "\x00", End: "\x00"}
	revision, err := revisionAt(ctx, s.Store, all, at.UnixMilli(), 0)
	if errors.As(err, new(tooEarlyError)) {
		return 0, nil
	}
	return revision, err
}

// TimesOf returns the times of those revisions that are retained and have one. Any user may call
// it.
func (s *Service) TimesOf(ctx context.Context, revisions []int64) (map[int64]time.Time, error) {
	if err := s.Auth.RequireUser(ctx); err != nil {
		return nil, err
	}
	times := make(map[int64]time.Time)
	for _, revision := range revisions {
		millis, err := timeOf(s.Store, max(revision, 1))
		if err != nil {
			return nil, err
		}
		if millis != 0 {
			times[revision] = time.UnixMilli(millis).UTC()
		}
	}
	return times, nil
}

// correctClientClock replaces each time that the client has computed from a wrong clock. Any other
// stays, so that the delay of a request does not move it.
func (s *Service) correctClientClock(moments ...*keyspb.Moment) {
	for _, m := range moments {
		if m.GetAgeMillis() <= 0 {
			continue
		}
		now, _ := s.Local.Now()
		millis := max(now.UnixMilli()-m.AgeMillis, 1) // 0 would mean no time
		if time.UnixMilli(millis).Sub(time.UnixMilli(m.UnixMillis)).Abs() > netutil.MaxClockSkew {
			m.UnixMillis = millis
		}
	}
}

// locateInStep returns the revision of a moment, or 0 if the walk has not reached it. It returns
// store.ErrCompacted if the walk has passed it. A time is known to precede all changes after
// revision needed. Only for a time can the result exceed step.Revision.
func locateInStep(
	ctx context.Context, step restore.Step, keys mvcc.Selection, at *keyspb.Moment, needed int64,
) (int64, error) {
	if at.UnixMillis == 0 {
		switch {
		case at.Revision > step.Revision:
			return 0, nil
		case at.Revision < step.Store.CompactRevision():
			return 0, store.ErrCompacted
		}
		return at.Revision, nil
	}
	// One late time does not show that the walk has passed a time, because a clock may have been
	// ahead. The archive's marks must agree.
	marked, err := step.MarkedAt(time.UnixMilli(at.UnixMillis))
	if err != nil {
		return 0, err
	}
	if step.Until.UnixMilli() < at.UnixMillis && step.Revision < needed {
		if step.Revision < marked || (step.Revision == marked && !step.IsBeforeCompaction) {
			return 0, nil
		}
		c, err := searchTime(step.Store, at.UnixMillis)
		if err != nil || c.last >= step.Store.Revision() {
			return 0, err
		}
	}
	var known int64
	if step.Base.Time.UnixMilli() <= at.UnixMillis {
		known = int64(step.Base.Label)
	}
	revision, err := revisionAt(ctx, step.Store, keys, at.UnixMillis, known)
	if errors.As(err, new(tooEarlyError)) {
		return 0, store.ErrCompacted
	}
	if err == nil && step.Revision <= marked {
		// The walk cannot go further, and only later changes would show which of the two is right.
		err = checkUnambiguous(ctx, step.Store, keys, at.UnixMillis,
			candidates{revision, step.Revision})
	}
	return revision, err
}

// locateEnd resolves l.until in a history, unless the history ends before that time.
func (l *changeLister) locateEnd(ctx context.Context, h History) error {
	if l.until == 0 {
		return nil
	}
	revision, err := revisionAt(ctx, h, l.keys, l.until, 0)
	early, isEarly := errors.AsType[tooEarlyError](err)
	switch {
	case isEarly && max(l.next, h.CompactRevision()+1) <= early.revision:
		// The list would have changes without a time, which may have been made after its end.
		return fmt.Errorf("%w: %w: specify a revision", ErrNoHistory, early)
	case isEarly:
		l.last, l.until = min(l.last, early.revision), 0
	case err != nil:
		return err
	case revision < h.Revision():
		l.last, l.until = min(l.last, revision), 0
	}
	return nil
}

// locateEndInStep resolves l.until once a walk has reached that time.
func (l *changeLister) locateEndInStep(ctx context.Context, step Step) error {
	if l.until == 0 {
		return nil
	}
	revision, err := locateInStep(ctx, step.Step, l.keys, l.req.Until, l.last)
	switch {
	case errors.Is(err, store.ErrCompacted) && !step.IsIndex:
		return l.locateEnd(ctx, step.Store)
	case err == nil && revision != 0:
		l.last, l.until = min(l.last, revision, step.Revision), 0
	}
	return err
}

// lastBeforeEnd returns the revision up to which a step can be listed. While l.until is unresolved,
// changes that appear to be after it wait for a later step, which shows whether they are.
func (l *changeLister) lastBeforeEnd(ctx context.Context, h History, to int64) (int64, error) {
	if l.until == 0 {
		return to, nil
	}
	c, err := searchTime(h, l.until)
	if err != nil {
		return 0, err
	}
	doubtful, err := nextChange(ctx, h, l.keys, max(c.first+1, l.next), to)
	if doubtful == 0 {
		return to, err
	}
	return doubtful - 1, nil
}
