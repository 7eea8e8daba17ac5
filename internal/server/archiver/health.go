package archiver

import (
	"cmp"
	"time"

	"github.com/kvorum/kvorum/internal/server/health"
)

// missedTests is the number of intervals without a successful restore test that needs attention.
const missedTests = 2

// Observe reports overdue restore tests. Package health derives the other findings from View.
func (a *Archiver) Observe() []health.Observation {
	s := a.Status()
	if s == nil || !s.Recording {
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
