package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// interfaceRow holds the lines of one row of interfaces.txt, by metric: a size, or the growth.
type interfaceRow struct {
	name  string
	lines map[string]line
	// gap is the highest ratio to etcd, or zero for a row without a peer.
	gap float64
}

// excessGrowth returns the growth, relative to its target.
func (r *interfaceRow) excessGrowth() float64 {
	growth, measured := r.lines[growthMetric].median(kvorumName)
	if !measured {
		return 0
	}
	return growth / r.lines[growthMetric].AtMost
}

// interfaceTables renders the rows with a peer, and then those without one, the worst first.
func interfaceTables(lines []line) string {
	var rows []*interfaceRow
	for _, l := range lines {
		at := slices.IndexFunc(rows, func(r *interfaceRow) bool { return r.name == l.Condition })
		if at < 0 {
			at = len(rows)
			rows = append(rows, &interfaceRow{name: l.Condition, lines: map[string]line{}})
		}
		rows[at].lines[l.Metric] = l
		if ratio, ok := l.ratio(); ok {
			rows[at].gap = max(rows[at].gap, ratio)
		}
	}
	slices.SortStableFunc(rows, func(a, b *interfaceRow) int {
		return cmp.Or(cmp.Compare(b.gap, a.gap), cmp.Compare(b.excessGrowth(), a.excessGrowth()))
	})
	compared := slices.DeleteFunc(slices.Clone(rows), func(r *interfaceRow) bool {
		return r.gap == 0
	})
	milliseconds := func(l line) string { return l.value(kvorumName, false) }
	return sizeTable("Time relative to etcd", compared, lines, ratioCell) +
		sizeTable("Time without a peer, ms", rows[len(compared):], lines, milliseconds)
}

// sizeTable has a column for each size that one of the rows has, in the order of lines.
func sizeTable(title string, rows []*interfaceRow, lines []line, cell func(line) string) string {
	if len(rows) == 0 {
		return ""
	}
	var sizes []string
	for _, l := range lines {
		inTable := slices.ContainsFunc(rows, func(r *interfaceRow) bool {
			return r.name == l.Condition
		})
		if inTable && l.Metric != growthMetric && !slices.Contains(sizes, l.Metric) {
			sizes = append(sizes, l.Metric)
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n| %s | %s | Growth | Targets |\n|---|%s--:|---|\n", title,
		strings.Join(sizes, " | "), strings.Repeat("--:|", len(sizes)))
	for _, r := range rows {
		cells := []string{"`" + r.name + "`"}
		for _, size := range sizes {
			cells = append(cells, cell(r.lines[size]))
		}
		growth := r.lines[growthMetric]
		cells = append(cells, boldIfMissed(growth, growth.value(kvorumName, false)), r.verdict())
		fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | "))
	}
	return b.String()
}

func (r *interfaceRow) verdict() (verdict string) {
	for _, l := range r.lines {
		if l.missed() {
			return "**missed**"
		}
		if met, ok := l.check(); ok && met {
			verdict = "met"
		}
	}
	return verdict
}

func ratioCell(l line) string {
	ratio, known := l.ratio()
	if !known {
		return ""
	}
	return boldIfMissed(l, fmt.Sprintf("%.2f", ratio))
}

func boldIfMissed(l line, text string) string {
	if l.missed() {
		return "**" + text + "**"
	}
	return text
}
