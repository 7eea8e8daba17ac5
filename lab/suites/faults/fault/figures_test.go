package fault

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// figures holds the measured durations of one kind of event.
type figures []time.Duration

// percentile returns the p-th percentile by the nearest-rank method, or 0 if f is empty.
func (f figures) percentile(p int) time.Duration {
	if len(f) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(f))
	rank := (len(sorted)*p + 99) / 100
	return sorted[max(rank, 1)-1]
}

// table is a printable table of measurements.
type table struct {
	title string
	names []string
	rows  map[string]figures
}

func newTable(title string) *table { return &table{title: title, rows: map[string]figures{}} }

// add appends a duration to a row. Rows are printed in the order they were created.
func (t *table) add(row string, d time.Duration) {
	if _, ok := t.rows[row]; !ok {
		t.names = append(t.names, row)
	}
	t.rows[row] = append(t.rows[row], d)
}

// String renders the table in seconds, with one row per kind of event.
func (t *table) String() string {
	width := len("seconds")
	for _, name := range t.names {
		width = max(width, len(name))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n%-*s %6s %7s %7s %7s %7s %7s\n", t.title, width, "seconds", "count",
		"min", "p50", "p90", "p99", "max")
	for _, name := range t.names {
		f := t.rows[name]
		fmt.Fprintf(&b, "%-*s %6d", width, name, len(f))
		for _, p := range []int{0, 50, 90, 99, 100} {
			fmt.Fprintf(&b, " %7.3f", f.percentile(p).Seconds())
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// grid renders a table whose row keys are a column name followed by a line name. Each cell shows
// the maximum duration.
func (t *table) grid(columns, names []string) string {
	width := len("maximum seconds")
	for _, name := range names {
		width = max(width, len(name))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n%-*s %5s", t.title, width, "maximum seconds", "count")
	for _, c := range columns {
		fmt.Fprintf(&b, "  %s", strings.TrimSuffix(c, ": "))
	}
	b.WriteByte('\n')
	for _, name := range names {
		times := len(t.rows[columns[0]+name])
		if times == 0 {
			continue
		}
		fmt.Fprintf(&b, "%-*s %5d", width, name, times)
		for _, c := range columns {
			fmt.Fprintf(&b, "  %*.3f", len(strings.TrimSuffix(c, ": ")),
				t.rows[c+name].percentile(100).Seconds())
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// bound compares a percentile of a row with a limit. Exceeding the limit fails the test only with
// -bounds.
func (t *table) bound(tb testing.TB, row string, p int, most time.Duration) {
	tb.Helper()
	got := t.rows[row].percentile(p)
	switch {
	case got <= most:
		tb.Logf("within limit: %s, %d%%: %.3f s, limit %.3f s", row, p, got.Seconds(),
			most.Seconds())
	case *boundsFlag:
		tb.Errorf("limit exceeded: %s, %d%%: %.3f s, limit %.3f s", row, p, got.Seconds(),
			most.Seconds())
	default:
		tb.Logf("limit exceeded (ignored without -bounds): %s, %d%%: %.3f s, limit %.3f s", row, p,
			got.Seconds(), most.Seconds())
	}
}

func TestPercentile(t *testing.T) {
	var hundred figures
	for i := range 100 {
		hundred = append(hundred, time.Duration(100-i))
	}
	for _, c := range []struct {
		f       figures
		p, want int
	}{
		{nil, 50, 0}, {figures{7}, 0, 7}, {figures{7}, 99, 7}, {figures{3, 1, 2}, 50, 2},
		{figures{1, 2, 3, 4, 5}, 99, 5},
		{hundred, 0, 1}, {hundred, 1, 1}, {hundred, 50, 50}, {hundred, 99, 99}, {hundred, 100, 100},
	} {
		if got := c.f.percentile(c.p); got != time.Duration(c.want) {
			t.Errorf("percentile %d of %v: got %d, want %d", c.p, c.f, got, c.want)
		}
	}
}
