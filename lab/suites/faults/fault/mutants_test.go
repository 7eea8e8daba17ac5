package fault

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/mutants"
)

// foundMax is the time limit for hammer to detect a violation.
const foundMax = time.Minute

// TestHammerFindsBrokenStores checks that hammer detects three faulty builds, each made with
// one mutant of package mutants: one serves stale local reads, one never expires leases, and
// one acknowledges writes before fsync and then loses power.
func TestHammerFindsBrokenStores(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED: builds kvorum four times")
	}
	lab := harness.Program(t, "kvorum-lab")
	for _, c := range []struct {
		mutant   string
		flags    []string
		promises []string // at least one must be reported as violated
		root     bool
	}{
		{mutant: "stale-reads", promises: []string{"real time"}},
		{mutant: "lasting-lease", promises: []string{"leases"}},
		{
			mutant: "early-acknowledge", flags: []string{"--faults=outage"}, root: true,
			promises: []string{"recovery", "real time", "revisions", "watch", "snapshots"},
		},
	} {
		t.Run(c.mutant, func(t *testing.T) {
			if c.root && os.Geteuid() != 0 {
				t.Skip("SKIPPED: simulating power loss requires root")
			}
			broken := filepath.Join(t.TempDir(), "kvorum")
			harness.Must(t, mutants.Build(t.Context(), mutants.Kvorum, c.mutant, broken))
			ctx, cancel := context.WithTimeout(t.Context(), foundMax)
			defer cancel()
			cmd := exec.CommandContext(ctx, lab, append([]string{
				"hammer", "--server=" + broken, "--verify", "--warm-up=1s", "-o", "json",
			}, c.flags...)...)
			cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir()) // hammer keeps the members' data
			cmd.Stderr = os.Stderr
			// lets hammer clean up
			cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
			text, err := cmd.Output()
			var res struct {
				Runs []struct {
					Verdict struct {
						Violations []struct{ Promise, Reason string }
					}
				}
			}
			if decoded := json.Unmarshal(text, &res); decoded != nil {
				t.Fatalf("%v, %v: %s", err, decoded, text)
			}
			exit := (*exec.ExitError)(nil)
			if !errors.As(err, &exit) || exit.ExitCode() != 3 || ctx.Err() != nil {
				t.Fatalf("hammer exited with %v, %v: %s", err, ctx.Err(), text)
			}
			for _, v := range res.Runs[0].Verdict.Violations {
				t.Logf("%s: %s", v.Promise, v.Reason)
				if slices.Contains(c.promises, v.Promise) {
					return
				}
			}
			t.Errorf("no violation of %q was reported: %s", c.promises, text)
		})
	}
}
