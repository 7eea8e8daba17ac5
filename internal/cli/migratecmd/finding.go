package migratecmd

import "github.com/kvorum/kvorum/internal/feature/migration"

// Both commands report their results in the form of the member's own checks.
type (
	Result   = migration.Verdict
	Findings = migration.Findings
)

// The results, in order of increasing severity.
const (
	OK        = migration.OK
	Warning   = migration.Warning
	Unchecked = migration.Unchecked
	Failed    = migration.Failed
)
