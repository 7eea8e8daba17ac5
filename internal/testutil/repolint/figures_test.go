package repolint

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// headline matches a row of the README's results: the workload, the metric and the ratio.
var headline = regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \| ([\d.]+)× \|$`)

// TestHeadlineFiguresAreMeasured checks the README's results against the performance page.
func TestHeadlineFiguresAreMeasured(t *testing.T) {
	rows := headline.FindAllStringSubmatch(readFile(t, "README.md"), -1)
	if len(rows) == 0 {
		t.Fatal("README.md has no rows that match the headline pattern")
	}
	for _, row := range rows {
		workload, metric, claimed := row[1], row[2], row[3]
		if got := fmt.Sprintf("%.2f", measuredRatio(t, workload, metric)); got != claimed {
			t.Errorf("%s, %s: README.md has %s, but the result is %s", workload, metric, claimed,
				got)
		}
	}
}

// measuredRatio returns a ratio from the table of the performance page, in which only the first row
// of a workload has its name.
func measuredRatio(t *testing.T, workload, metric string) float64 {
	t.Helper()
	current := ""
	for line := range strings.Lines(readFile(t, "docs/concepts/performance.md")) {
		cells := strings.Split(line, "|")
		if len(cells) < 7 {
			continue
		}
		current = cmp.Or(strings.TrimSpace(cells[1]), current)
		if current == workload && strings.TrimSpace(cells[2]) == metric {
			ratio, err := strconv.ParseFloat(strings.Trim(cells[5], " *"), 64)
			if err != nil {
				t.Fatal(err)
			}
			return ratio
		}
	}
	t.Fatalf("docs/concepts/performance.md has no %s for %q", metric, workload)
	return 0
}
