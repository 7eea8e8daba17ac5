package restore

import (
	"path/filepath"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
)

func TestUnreachableWitnessIsNotReportedAsFenced(t *testing.T) {
	f, plan := &Fencing{By: 1}, NewPlan()
	f.AddWitness(Witness{1, &store.WitnessSetting{ID: 2,
		Location: filepath.Join(t.TempDir(), "gone")}})
	if err := f.fenceWitnesses(t.Context(), plan); err != nil || f.WitnessFenced ||
		len(plan.Warnings) != 1 {
		t.Errorf("fenced: %t, warnings: %q, error: %v", f.WitnessFenced, plan.Warnings, err)
	}
}
