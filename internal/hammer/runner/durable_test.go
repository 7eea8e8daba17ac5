package runner

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/hammer"
)

func TestNotDurableWarning(t *testing.T) {
	res := &Result{OK: true, Comparison: &Comparison{}}
	for _, system := range []string{"A", "B"} {
		res.add(&Run{System: system, Result: &hammer.Result{}, Processes: []*Process{
			{Name: "m1"}, {Name: "m2", Unsynced: system == "B"}, {Name: "hammer itself"},
		}})
	}
	var out strings.Builder
	err := res.print(&out, "text")
	if text := out.String(); err != nil || strings.Count(text, "NOT durable") != 2 ||
		!strings.Contains(text, "\nB is NOT durable: m2 wrote") {
		t.Errorf("want the warning in B's run and below the ratios: %v\n%s", err, text)
	}
}
