package e2etest

import (
	"flag"
	"os"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/fulltest"
)

const variable = "KVORUM_TEST_E2E"

// Require skips the test unless KVORUM_TEST_E2E is set, this is a full run, or -run selects it.
func Require(t testing.TB) {
	t.Helper()
	selected := flag.Lookup("test.run").Value.String() != ""
	if os.Getenv(variable) == "" && !fulltest.Enabled() && !selected {
		t.Skip("end-to-end test; set " + variable + "=1 or run make test-e2e")
	}
}
