package testrun

import (
	"flag"
	"os"
	"testing"
)

const e2eVariable = "KVORUM_TEST_E2E"

// RequireE2E skips the test unless KVORUM_TEST_E2E is set, this is a full run, or -run selects it.
func RequireE2E(t testing.TB) {
	t.Helper()
	selected := flag.Lookup("test.run").Value.String() != ""
	if os.Getenv(e2eVariable) == "" && !IsFull() && !selected {
		t.Skip("long test; set " + e2eVariable + "=1 or run make suite NAME=test-e2e")
	}
}
