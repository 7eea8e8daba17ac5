package sim

import "testing"

// TestAutopilotSeeds runs the scenario in which autopilot makes most membership changes.
func TestAutopilotSeeds(t *testing.T) {
	o := Options{
		Seed: *firstSeed, Count: max(*seedCount/100, 3), Scenario: "autopilot", KeepGoing: true,
	}
	r := mustRun(t, o)
	wantClean(t, o, r)
	if r.Counts[AutopilotReplacements] == 0 {
		t.Error("autopilot replaced no member")
	}
	t.Logf("%d runs, %d replacements", r.Runs, r.Counts[AutopilotReplacements])
}
