package testrun

import (
	"os"
	"testing"
)

const fullVariable = "KVORUM_TEST_FULL"

// IsFull reports whether this is a full run.
func IsFull() bool { return os.Getenv(fullVariable) != "" }

// RequireFull skips the test unless this is a full run.
func RequireFull(t testing.TB) {
	t.Helper()
	if !IsFull() {
		t.Skip("slow; set " + fullVariable + "=1 or run make suite NAME=test-full")
	}
}

// Size returns full in a full run, and usual otherwise.
func Size[T any](usual, full T) T {
	if IsFull() {
		return full
	}
	return usual
}
