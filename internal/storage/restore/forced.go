package restore

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
)

// ForcedPlan returns the plan of --force-new-cluster for the data directory of self, whose witness
// may be nil. The rest of the Raft log is applied later, so the revision is a lower bound.
func ForcedPlan(
	dir string, revision int64, self group.MemberID, members []store.Member,
	w *store.WitnessSetting, hasClusters bool,
) *restoreplan.Plan {
	plan := restoreplan.New()
	root := plan.Stores[0]
	root.Source, root.Revision, root.NextRevision = dir, revision, revision
	plan.Losses = []string{"Writes that this member has not received do not come back."}
	isOtherVoter := func(m store.Member) bool { return m.ID != self && !m.IsLearner }
	if slices.ContainsFunc(members, isOtherVoter) {
		root.NextRevision += restoreplan.RevisionBump
		plan.Warn("no archive is fenced: keep the former members down")
	}
	if w != nil && w.ID != 0 {
		plan.Fences = []string{"the witness at " + w.Location}
	}
	if hasClusters {
		plan.Warn("logical clusters are left out: run \"kvorum recover --all\" for those that " +
			"have lost their quorum")
	}
	return plan
}
