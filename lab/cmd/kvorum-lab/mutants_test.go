package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
)

func runMutantsCommand(t *testing.T, args ...string) (status int, out, errOut string) {
	t.Helper()
	var o, e bytes.Buffer
	args = append([]string{"mutants"}, args...)
	status = lab.Run(t.Context(), args, strings.NewReader(""), &o, &e)
	return status, o.String(), e.String()
}

func TestMutantsList(t *testing.T) {
	status, out, errOut := runMutantsCommand(t, "list", "--checks", "sim", "^forgotten-vote$",
		"^witness-takeover$")
	if status != 0 || strings.Count(out, "\n") != 3 || strings.Contains(out, "search") ||
		!strings.Contains(out, "the vote is not written to the log") {
		t.Fatalf("status %d, output:\n%s%s", status, out, errOut)
	}
}

func TestMutantsUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"run", "forgotten-vote", "no-such"}, {"run", "("}, {"run", "--checks", "sum"},
		{"run", "--jobs", "0"}, {"build", "stale-reads"}, {"generate", "--tests", "(", "replica"},
		{"lsit"},
	} {
		if status, _, errOut := runMutantsCommand(t, args...); status != cmdutil.ExitUsage {
			t.Errorf("%q: status %d, %q", args, status, errOut)
		}
	}
}
