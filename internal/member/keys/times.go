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
)

// RevisionAt returns the revision that was current at a time. Any user may call it. It does not
// read the archive.
func (s *Service) RevisionAt(ctx context.Context, at time.Time) (int64, error) {
	if err := s.Auth.RequireUser(ctx); err != nil {
		return 0, err
	}
	revision, err := revisionAt(ctx, s.Store, mvcc.Selection{Key: "\x00"}, at.UnixMilli(), 0)
	if errors.As(err, new(tooEarlyError)) {
		return 0, fmt.Errorf("%w: %w", ErrNoHistory, err)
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
	latest, err := timeOf(step.Store, step.Store.Revision())
	if err != nil {
		return 0, err
	}
	isReached := latest > at.UnixMillis || step.Until.UnixMilli() >= at.UnixMillis ||
		step.Revision >= needed
	if !isReached {
		return 0, nil
	}
	var known int64
	if step.Base.Time.UnixMilli() <= at.UnixMillis {
		known = int64(step.Base.Label)
	}
	revision, err := revisionAt(ctx, step.Store, keys, at.UnixMillis, known)
	if errors.As(err, new(tooEarlyError)) {
		return 0, store.ErrCompacted
	}
	return revision, err
}
