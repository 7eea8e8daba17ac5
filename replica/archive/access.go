package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

// A member that does not record reports whatever would stop the archive if it became the leader.
// Its polls list and read, and its retention object is a write that disturbs no run.

const (
	// writeCheckInterval is how often a member that does not record writes to the archive.
	writeCheckInterval = time.Minute
	// maxFailedPolls is how many polls in a row may fail without a report.
	maxFailedPolls = 1
)

// accessCheck is the state of these checks. It is owned by Follow.
type accessCheck struct {
	failedPolls int
	// wroteAt is the time of the last successful write, and base the base snapshot at that time.
	wroteAt time.Time
	base    Mark
}

// checkWrite publishes this member's retention if that is due. base is the latest base snapshot of
// the archive, which must belong to this group.
func (r *Recorder) checkWrite(ctx context.Context, base Mark) error {
	if r.access.base == base && time.Since(r.access.wroteAt) < writeCheckInterval {
		return nil
	}
	err := r.publishRetention(ctx)
	if err != nil {
		return fmt.Errorf("cannot write to the archive: %w", err)
	}
	r.access.base, r.access.wroteAt = base, time.Now()
	return nil
}

// noteAccess records the result of a poll.
func (r *Recorder) noteAccess(err error) {
	r.access.failedPolls++
	if err == nil {
		r.access.failedPolls = 0
	}
	isPermanent := errors.Is(err, ErrKey) || errors.Is(err, fs.ErrPermission)
	r.change(func(s *Status) {
		switch {
		case s.Recording:
		case err == nil:
			s.Problem, s.HasRead = "", true
		case isPermanent || r.access.failedPolls > maxFailedPolls:
			if s.Problem == "" {
				r.cfg.Logger.Warn("failed to access the archive; archiving would stop if this "+
					"member became the leader", "archive", r.cfg.Store.String(), "error", err)
			}
			s.Problem = err.Error()
		}
	})
}
