package backup

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/replica/core"
)

const (
	// missedTests is the number of intervals without a successful restore test that needs
	// attention.
	missedTests = 2
	// gapReportPeriod is how long a closed gap is reported. It may be open for less than a second.
	gapReportPeriod = time.Hour
)

// Observe reports a gap and overdue restore tests. Package health derives the other findings from
// View.
func (a *Archiver) Observe() []health.Observation {
	s := a.Status()
	if s == nil {
		return nil
	}
	gap := a.observeGap(s)
	if gap == nil {
		gap = observeFoundGap(s)
	}
	return append(gap, a.observeTests(s)...)
}

// observeGap reports whether the leader has discarded entries that the archive lacks. A follower
// learns of the archive's progress too late to judge that.
func (a *Archiver) observeGap(s *monitor.BackupStatus) []health.Observation {
	latest := s.Latest()
	if latest.Index == 0 || a.isFollowing() || a.cfg.Group.Leadership().Role != core.Leader {
		return nil
	}
	_, err := a.member.Local.Committed(latest.Index+1, 1)
	isFailing := s.Problem != s.Tried.Failure()
	if !errors.Is(err, raft.ErrCompacted) || (!s.Recording && !isFailing) {
		return nil
	}
	// The store may still complete an upload to which it has not responded.
	detail := fmt.Sprint("revision ", latest.Label, " or a later one")
	return []health.Observation{{Code: health.BackupGap, Detail: detail}}
}

// observeFoundGap reports a gap after which the archive has begun a new history.
func observeFoundGap(s *monitor.BackupStatus) []health.Observation {
	detail := fmt.Sprint("revision ", s.GapAfter.Label)
	switch {
	case s.GapFound.IsZero():
	case s.Base.Index == 0 && s.Recording:
		return []health.Observation{{Code: health.BackupGap, Detail: detail}}
	case s.Base.Index != 0 && time.Since(s.GapFound) < gapReportPeriod:
		return []health.Observation{{Code: health.BackupGapClosed, Detail: detail}}
	}
	return nil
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
