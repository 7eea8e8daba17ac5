package sim

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestMistakes(t *testing.T) {
	testrun.RequireFull(t) // CI runs it with "make suite NAME=test-sim"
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

// TestRareMistakes replays sequences that occur about once in 3,000 seeds: a reverted member
// restarts until it has the number of a lost boot, and member 1 commits entries during a conflict.
func TestRareMistakes(t *testing.T) {
	for _, seed := range []uint64{3521, 5403, 14447, 15979, 16631, 16712} {
		for _, v := range mustRun(t, Options{Seed: seed, Count: 1, Mistakes: true}).Violations {
			t.Errorf("seed %d: %s", v.Seed, v.Violation)
		}
	}
}

// TestMachineImages replays restores that need the delay of the first election, a backfill of
// entries and one of a snapshot. In the last, the voters do not know that the source is a learner.
func TestMachineImages(t *testing.T) {
	for _, seed := range []uint64{186, 178, 42, 518} {
		for _, v := range mustRun(t, Options{Seed: seed, Count: 1, Mistakes: true}).Violations {
			t.Errorf("seed %d: %s", v.Seed, v.Violation)
		}
	}
}
