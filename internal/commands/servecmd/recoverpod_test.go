package servecmd

import (
	"strings"
	"testing"
)

func TestRecoveryAtRestartReplacesOnlyWhatWasConfirmed(t *testing.T) {
	for plan, want := range map[string]bool{
		"a root shop": true, "a root": true, "b root shop": false, "a root blog": false,
	} {
		if got := isConfirmed(strings.Fields(plan), []string{"a", "root", "shop"}); got != want {
			t.Errorf("%s: got %v, want %v", plan, got, want)
		}
	}
}
