package main

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/lab/sim"
)

func runSim(t *testing.T, args ...string) (status int, out, errOut string) {
	t.Helper()
	var o, e bytes.Buffer
	status = lab.Run(context.Background(), append([]string{"sim"}, args...),
		strings.NewReader(""), &o, &e)
	return status, o.String(), e.String()
}

func TestSim(t *testing.T) {
	status, out, errOut := runSim(t, "--count", "2", "--workers", "1", "--store", "memory",
		"--verify-replay")
	if status != 0 || !strings.Contains(out, "2 seeds with") ||
		!strings.Contains(out, "0 differences: 0 failed") {
		t.Fatalf("status %d, output:\n%s%s", status, out, errOut)
	}
}

// TestSimFailure checks that a failure prints the seed, the violation and the replay command.
func TestSimFailure(t *testing.T) {
	summary := simSummary{
		Options: sim.Options{Members: 3, Store: sim.StoreMemory, Scenario: "votes"},
		Report:  sim.Report{Violations: []sim.RunResult{{Seed: 7, Violation: "two leaders"}}},
		Commit:  "abc",
	}
	var out strings.Builder
	want := "\nFAILED seed 7 at commit abc\ntwo leaders\nreplay: go run -C lab ./cmd/kvorum-lab " +
		"sim --seed 7 --count 1 --members 3 --store memory --scenario votes\n"
	if err := summary.Print(&out, false); err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("got %v, and the output:\n%s", err, &out)
	}
}

func TestSimJSON(t *testing.T) {
	status, out, errOut := runSim(t, "--count", "1", "--workers", "1", "--store", "memory", "-o",
		"json")
	var got struct {
		OK       bool             `json:"ok"`
		Runs     int              `json:"runs"`
		Counters map[string]int64 `json:"counters"`
	}
	if err := json.Unmarshal([]byte(out), &got); err != nil || status != 0 {
		t.Fatalf("status %d, %v:\n%s%s", status, err, out, errOut)
	}
	if !got.OK || got.Runs != 1 || got.Counters["steps of a core"] == 0 {
		t.Fatalf("got %+v", got)
	}
}

func TestSimUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"--count", "0"}, {"--members", "10"}, {"--scenario", "no-such"}, {"--store", "disk"},
		{"extra"}, {"--sed", "1"},
	} {
		if status, _, errOut := runSim(t, args...); status != cmdutil.ExitUsage ||
			strings.Count(errOut, "\n") != 1 {
			t.Errorf("%q: status %d, %q", args, status, errOut)
		}
	}
}
