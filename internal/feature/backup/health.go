package backup

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/kvorum/kvorum/internal/member/health"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/replica/core"
)

// missedTests is the number of intervals without a successful restore test that needs attention.
const missedTests = 2

// Observe reports a gap and overdue restore tests. Package health derives the other findings from
// View.
func (a *Archiver) Observe() []health.Observation {
	s := a.Status()
	if s == nil {
		return nil
	}
	return append(a.observeGap(s), a.observeTests(s)...)
}

// observeGap reports whether the leader has discarded entries that the archive lacks. A follower
// learns of the archive's progress too late to judge that.
func (a *Archiver) observeGap(s *monitor.BackupStatus) []health.Observation {
	latest := s.Latest()
	if latest.Index == 0 || a.cfg.Following() || a.cfg.Group.Leadership().Role != core.Leader {
		return nil
	}
	_, err := a.cfg.Member.Committed(latest.Index+1, 1)
	isFailing := s.Problem != s.Tried.Failure()
	if !errors.Is(err, raft.ErrCompacted) || (!s.Recording && !isFailing) {
		return nil
	}
	detail := fmt.Sprint("revision ", latest.Label)
	return []health.Observation{{Code: health.BackupGap, Detail: detail}}
}

func (a *Archiver) observeTests(s *monitor.BackupStatus) []health.Observation {
	if !s.Recording {
		return nil
	}
	since := cmp.Or(s.Untried, s.Tried.On)
	age := time.Since(since)
	if since.IsZero() || age/missedTests <= a.cfg.TryInterval {
		return nil
	}
	return []health.Observation{
		{Code: health.BackupUntested, Detail: age.Round(time.Second).String()},
	}
}
