package sim

import "testing"

func TestMistakes(t *testing.T) {
	r := mustRun(t, Options{
		Seed: 1, Count: 100, Mistakes: true, VerifyReplay: true, KeepGoing: true,
	})
	for _, v := range r.Violations {
		t.Errorf("seed %d: %s", v.Seed, v.Violation)
	}
	if len(r.Differences) > 0 {
		t.Errorf("the seeds %v are not reproducible", r.Differences)
	}
	for _, c := range []Counter{
		Mistakes, Conflicts, Writes, SnapshotsInstalled, WipedRefused, WitnessRuns, RealStores,
	} {
		if r.Counts[c] == 0 {
			t.Errorf("no run reached %q", c.Label())
		}
	}
}
