package restore

import "github.com/kvorum/kvorum/internal/kv/store"

// ForcedPlan returns the plan of --force-new-cluster for a data directory, whose witness may be
// nil. The rest of the Raft log is applied later, so the revision is a lower bound.
func ForcedPlan(dir string, revision int64, w *store.WitnessSetting, hasClusters bool) *Plan {
	plan := NewPlan()
	root := plan.Stores[0]
	root.Source, root.Revision, root.NextRevision = dir, revision, revision
	plan.Losses = []string{"Writes that this member has not received do not come back."}
	plan.Warn("the revisions of lost writes are issued again, and no archive is fenced: restart " +
		"all clients, and keep the former members down")
	if w != nil && w.ID != 0 {
		plan.Fences = []string{"the witness at " + w.Location}
	}
	if hasClusters {
		plan.Warn("logical clusters are left out: run \"kvorum recover --all\" for those that " +
			"have lost their quorum")
	}
	return plan
}
