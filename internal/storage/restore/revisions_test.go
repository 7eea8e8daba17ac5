package restore

import (
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

// TestRevisionBump checks that the bump exceeds any revision that clients may have seen, in the old
// cluster or in a previously restored one.
func TestRevisionBump(t *testing.T) {
	for _, c := range []struct {
		from    int64
		highest int64
		want    int64
	}{
		{17, 17, restoreplan.RevisionBump},
		{17, restoreplan.RevisionBump / 10, restoreplan.RevisionBump},
		{17, 6_000_000_000, 7 * restoreplan.RevisionBump}, // a week of heavy writes
		// restoring again, to a point before an earlier restore
		{17, 25 + restoreplan.RevisionBump, 2 * restoreplan.RevisionBump},
		{17 + restoreplan.RevisionBump, 25 + restoreplan.RevisionBump, restoreplan.RevisionBump},
		{17 + restoreplan.RevisionBump, 25, restoreplan.RevisionBump},
	} {
		if got, err := (Revisions{}).next(c.from, c.highest); got != c.from+c.want || err != nil {
			t.Errorf("from %d with highest revision %d: got %d, %v; want a bump of %d", c.from,
				c.highest, got, err, c.want)
		}
		if got, _ := (Revisions{Exact: true}).next(c.from, c.highest); got != c.from {
			t.Errorf("revision %d became %d without a bump", c.from, got)
		}
	}
	if got, err := (Revisions{Exact: true, Bump: MaxRevision}).next(1, 1); err == nil {
		t.Errorf("accepted revision %d", got)
	}
}

func TestClockRevision(t *testing.T) {
	next := func(restored int64, year, second int) int64 {
		now := time.Date(year, 1, 1, 0, 0, second, 0, time.UTC)
		revision, _ := Revisions{Start: restoreplan.ClockRevision(now)}.next(restored, restored)
		return revision
	}
	if first, second := next(17, 2056, 0), next(5, 2056, 1); second-first != 1e5 || second >= 1e14 {
		t.Errorf("restores that are a second apart resume at %d and %d", first, second)
	}
	if got := next(17, 1970, 0); got != 17+restoreplan.RevisionBump {
		t.Errorf("with an unset clock, the store resumes at %d", got)
	}
}
