package main

import (
	"fmt"
	"slices"
	"strings"
)

// full renders all results.
func (r results) full() string {
	if r.empty() {
		return ""
	}
	var interfaces, others []line
	for _, l := range r.Lines {
		if l.Part == interfacesName {
			interfaces = append(interfaces, l)
		} else {
			others = append(others, l)
		}
	}
	return r.preamble() + lineTable(others) + interfaceTables(interfaces)
}

// preamble states the origin of the results and counts the targets.
func (r results) preamble() string {
	var met, checked int
	for _, l := range r.Lines {
		if isMet, isChecked := l.check(); isChecked {
			checked++
			if isMet {
				met++
			}
		}
	}
	f := r.Facts
	commits := commitsOf(r.Lines)
	var throttled string
	if f.ThrottledRuns > 0 {
		throttled = fmt.Sprintf("- **The disk was throttled in %d runs.**\n", f.ThrottledRuns)
	}
	return fmt.Sprintf("- Kvorum at commit %s.\n- etcd %s; measured on %s.\n"+
		"- %s, %d cores, %d MiB, Linux %s, %s, %s.\n- A synced 4 KiB write takes %.0f µs.\n"+
		"- %d of %d targets are met.\n",
		strings.Join(commits, ", "), f.Etcd, f.Date, f.CPU, f.Cores, f.MemoryMiB, f.Kernel,
		f.FileSystem, f.Go, f.Sync.Seconds()*1e6, met, checked) + throttled
}

// lineTable renders lines with the range of their runs.
func lineTable(lines []line) string {
	if len(lines) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n| Workload | Metric | Kvorum | etcd | Ratio | Target |\n" +
		"|---|---|--:|--:|--:|---|\n")
	for i, l := range lines {
		condition, ratio := l.Condition, ""
		if i > 0 && lines[i-1].Condition == condition {
			condition = ""
		}
		if value, known := l.ratio(); known {
			ratio = fmt.Sprintf("**%.2f**", value)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", condition, l.Metric,
			l.value(kvorumName, true), l.value(etcdName, true), ratio, l.target())
	}
	return b.String()
}

func (l line) value(system string, ranges bool) string {
	median, measured := l.median(system)
	switch runs := l.Values[system]; {
	case !measured:
		return ""
	case ranges && len(runs) > 1:
		return fmt.Sprintf(l.Format+" ("+l.Format+" to "+l.Format+")", median, slices.Min(runs),
			slices.Max(runs))
	}
	return fmt.Sprintf(l.Format, median)
}

// target describes a line's target and whether it is met.
func (l line) target() string {
	met, checked := l.check()
	if !checked {
		return ""
	}
	text := "≤ " + number(l.AtMost)
	if l.AtLeast != 0 && l.AtMost != 0 {
		text = number(l.AtLeast) + " to " + number(l.AtMost)
	} else if l.AtLeast != 0 {
		text = "≥ " + number(l.AtLeast)
	}
	if !l.Absolute {
		text += "×"
	}
	if met {
		return text + ": met"
	}
	return text + ": **missed**"
}

// number formats a bound without an exponent.
func number(f float64) string {
	if f >= 1000 {
		return fmt.Sprintf("%.0f", f)
	}
	return fmt.Sprintf("%g", f)
}
