package restore

import (
	"fmt"
	"time"
)

const (
	// RevisionBump is the step by which a recovery increases the revision. Half of it exceeds the
	// revisions that a cluster can have used without a record, so that clients never see one
	// revision with two meanings.
	RevisionBump = 1_000_000_000
	// MaxRevision limits a bumped revision, so that later writes cannot overflow it.
	MaxRevision = 1 << 62
)

// clockRevisionsPerMillisecond is the average rate of writes that ClockRevision stays ahead of. It
// keeps revisions within 14 digits until 2056; Lua clients such as APISIX round longer numbers.
const clockRevisionsPerMillisecond = 100

// ClockRevision returns a revision for a restore that may have no record of the earlier ones.
func ClockRevision(now time.Time) int64 {
	epoch := time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC)
	return now.Sub(epoch).Milliseconds() * clockRevisionsPerMillisecond
}

// Revisions selects the revision at which a store resumes. The zero value selects a safe one.
type Revisions struct {
	// Exact makes the revision increase by Bump. A bump of 0 also keeps the history.
	Exact bool
	Bump  int64
	// Start is the revision at which the store resumes, provided that it exceeds the restored one.
	Start int64
	// AtLeast is the lowest result, unless Exact is set.
	AtLeast int64
}

// next returns the revision that follows a restored one. highest is the highest revision that
// clients are known to have seen. The result moves in whole steps, so that members that are
// restored separately agree on it although the old cluster still writes.
func (r Revisions) next(restored, highest int64) (int64, error) {
	bump := r.Bump
	if r.Start > restored {
		bump = r.Start - restored
	} else if !r.Exact {
		used := max(min(highest, MaxRevision)-restored, 0)
		bump = ((used+RevisionBump/2)/RevisionBump + 1) * RevisionBump
		bump = max(bump, r.AtLeast-restored)
	}
	if bump > 0 && bump > MaxRevision-restored {
		return 0, fmt.Errorf("cannot bump revision %d by %d: the result must not exceed %d",
			restored, bump, int64(MaxRevision))
	}
	return restored + bump, nil
}
