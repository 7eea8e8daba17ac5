package main

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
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
	status, out, _ := runSim(t, "--seed", "3", "--count", "9", "--workers", "1", "--store",
		"memory", "--members", "3", "--mutant", "local-read")
	if status != 1 {
		t.Fatalf("status %d, output:\n%s", status, out)
	}
	for _, want := range []string{
		"FAILED seed ", "revisions: ", "\nreplay: go run -C lab ./cmd/kvorum-lab sim --seed ",
		" --count 1 --members 3 --store memory --mutant local-read\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("output has no %q:\n%s", want, out)
		}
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

func TestSimMutantList(t *testing.T) {
	status, out, _ := runSim(t, "--mutant", "list")
	if status != 0 || strings.Count(out, "\n") < 8 || !strings.Contains(out, "forgotten-vote") {
		t.Fatalf("status %d, output:\n%s", status, out)
	}
}

func TestSimUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"--count", "0"}, {"--members", "10"}, {"--mutant", "no-such"}, {"--store", "disk"},
		{"extra"}, {"--sed", "1"},
	} {
		if status, _, errOut := runSim(t, args...); status != cmdutil.ExitUsage ||
			strings.Count(errOut, "\n") != 1 {
			t.Errorf("%q: status %d, %q", args, status, errOut)
		}
	}
}
