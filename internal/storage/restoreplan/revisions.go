package restoreplan

import "time"

// RevisionBump is the step by which a recovery increases the revision. Half of it exceeds the
// revisions that a cluster can have used without a record, so that clients never see one
// revision with two meanings.
const RevisionBump = 1_000_000_000

// clockRevisionsPerMillisecond is the average rate of writes that ClockRevision stays ahead of. It
// keeps revisions within 14 digits until 2056; Lua clients such as APISIX round longer numbers.
const clockRevisionsPerMillisecond = 100

// ClockRevision returns a revision for a restore that may have no record of the earlier ones.
func ClockRevision(now time.Time) int64 {
	epoch := time.Date(2025, time.January, 1, 0, 0, 0, 0, time.UTC)
	return now.Sub(epoch).Milliseconds() * clockRevisionsPerMillisecond
}
