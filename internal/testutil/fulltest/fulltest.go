package fulltest

import (
	"os"
	"testing"
)

const variable = "KVORUM_TEST_FULL"

// Enabled reports whether this is a full run.
func Enabled() bool { return os.Getenv(variable) != "" }

// Require skips the test unless this is a full run.
func Require(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skip("slow; set " + variable + "=1 or run make test-full")
	}
}

// Size returns full in a full run, and usual otherwise.
func Size[T any](usual, full T) T {
	if Enabled() {
		return full
	}
	return usual
}
