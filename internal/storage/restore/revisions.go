package restore

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

// MaxRevision limits a bumped revision, so that later writes cannot overflow it.
const MaxRevision = 1 << 62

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
		const step = restoreplan.RevisionBump
		bump = ((used+step/2)/step + 1) * step
		bump = max(bump, r.AtLeast-restored)
	}
	if bump > 0 && bump > MaxRevision-restored {
		return 0, fmt.Errorf("cannot bump revision %d by %d: the result must not exceed %d",
			restored, bump, int64(MaxRevision))
	}
	return restored + bump, nil
}
