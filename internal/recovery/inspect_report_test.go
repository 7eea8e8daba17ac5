package recovery_test

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/recovery/inspect"
)

func TestReportShowsUnappliedEntries(t *testing.T) {
	printed := func(last uint64) string {
		var out strings.Builder
		report := inspect.Report{
			Log: &inspect.LogReport{Last: last}, State: &inspect.StateReport{Index: 5},
		}
		report.Print(&out)
		return out.String()
	}
	if got := printed(8); !strings.Contains(got, "3 entries of the log") {
		t.Errorf("after a crash:\n%s", got)
	}
	if got := printed(5); strings.Contains(got, "unapplied") {
		t.Errorf("after a shutdown:\n%s", got)
	}
}
