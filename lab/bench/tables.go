package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// With a round trip of wideRTT or more, each member's median is limited to maxRoundTrips.
const wideRTT, maxRoundTrips = 30 * time.Millisecond, 1.25

// Metrics of the latency matrix.
const (
	p50Metric    = "p50, ms"
	p99Metric    = "p99, ms"
	memberMetric = "median at the slowest member, ms"
)

// lines returns a cell's metrics with their targets.
func (c cell) lines() []line {
	of := func(metric string, value func(latency) time.Duration) line {
		l := line{
			Part: latencyName, Commit: c.Commit, Condition: c.String(), Metric: metric,
			Format: "%.1f", AtMost: 1, Values: map[string][]float64{},
		}
		for name, result := range c.Systems {
			l.Values[name] = []float64{millis(value(result))}
			if result.Overloaded {
				l.Overloaded = append(l.Overloaded, name)
			}
		}
		return l
	}
	lines := []line{
		of(p50Metric, func(l latency) time.Duration { return l.P50 }),
		of(p99Metric, func(l latency) time.Duration { return l.P99 }),
	}
	if c.RTT >= wideRTT && c.At == placeEach {
		l := of(memberMetric, func(l latency) time.Duration { return slices.Max(l.MemberP50) })
		l.AtMost, l.Absolute = maxRoundTrips*millis(c.RTT), true
		lines = append(lines, l)
	}
	return lines
}

// allLines returns the lines of all cells and parts.
func (r results) allLines() (all []line) {
	for _, c := range r.Cells {
		all = append(all, c.lines()...)
	}
	return append(all, r.Lines...)
}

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
	return r.preamble() + lineTable(others) + interfaceTables(interfaces) + r.matrixTable() +
		r.delayAccuracy()
}

// preamble states the origin of the results and counts the targets.
func (r results) preamble() string {
	var met, checked int
	for _, l := range r.allLines() {
		if isMet, isChecked := l.check(); isChecked {
			checked++
			if isMet {
				met++
			}
		}
	}
	f := r.Facts
	commits := commitsOf(r.allLines())
	var cells, throttled string
	if len(r.Cells) > 0 {
		cells = fmt.Sprintf(", including those of %d cells of the latency matrix", len(r.Cells))
	}
	if f.ThrottledRuns > 0 {
		throttled = fmt.Sprintf("- **The disk was throttled in %d runs.**\n", f.ThrottledRuns)
	}
	return fmt.Sprintf("- Kvorum at commit %s.\n- etcd %s; measured on %s.\n"+
		"- %s, %d cores, %d MiB, Linux %s, %s, %s.\n- A synced 4 KiB write takes %.0f µs.\n"+
		"- %d of %d targets are met%s.\n",
		strings.Join(commits, ", "), f.Etcd, f.Date, f.CPU, f.Cores, f.MemoryMiB, f.Kernel,
		f.FileSystem, f.Go, f.Sync.Seconds()*1e6, met, checked, cells) + throttled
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
	case slices.Contains(l.Overloaded, system):
		return fmt.Sprintf(l.Format+" (overloaded)", median)
	case ranges && len(runs) > 1:
		return spread{median, slices.Min(runs), slices.Max(runs)}.cell(l.Format)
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

func (s spread) cell(format string) string {
	return fmt.Sprintf(format+" ("+format+" to "+format+")", s.Median, s.Min, s.Max)
}

// number formats a bound without an exponent.
func number(f float64) string {
	if f >= 1000 {
		return fmt.Sprintf("%.0f", f)
	}
	return fmt.Sprintf("%g", f)
}

// matrixTable renders every cell of the latency matrix.
func (r results) matrixTable() string {
	if len(r.Cells) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nLatencies are in milliseconds. The medians by member start with the " +
		"leader.\n\n" +
		"| Round trip | Added to syncs | Load | Kvorum p50, p99 | etcd p50, p99 | " +
		"Kvorum by member | etcd by member | Cores used | Targets |\n" +
		"|--:|--:|---|--:|--:|--:|--:|--:|---|\n")
	for _, c := range r.Cells {
		var latencies, medians [2]string
		var cores []string
		for i, name := range []string{kvorumName, etcdName} {
			if l, measured := c.Systems[name]; measured {
				latencies[i] = strings.TrimSpace(fmt.Sprintf("%.2f, %.2f %s", millis(l.P50),
					millis(l.P99), l.overload()))
				medians[i], cores = l.memberMedians(), append(cores, fmt.Sprintf("%.2f", l.Cores))
			}
		}
		fmt.Fprintf(&b, "| %g | %g | %s | %s | %s | %s | %s | %s | %s |\n", millis(c.RTT),
			millis(c.Sync), c.load(), latencies[0], latencies[1], medians[0], medians[1],
			strings.Join(cores, ", "), c.verdict())
	}
	return b.String()
}

// verdict lists the targets that a cell misses.
func (c cell) verdict() string {
	verdict := ""
	var missed []string
	for _, l := range c.lines() {
		if met, checked := l.check(); checked && met {
			verdict = "met"
		} else if checked {
			missed = append(missed, strings.TrimSuffix(l.Metric, ", ms"))
		}
	}
	if len(missed) > 0 {
		return "**missed**: " + strings.Join(missed, ", ")
	}
	return verdict
}

func (l latency) memberMedians() string {
	var medians []string
	for _, d := range l.MemberP50 {
		medians = append(medians, fmt.Sprintf("%.1f", millis(d)))
	}
	return strings.Join(medians, ", ")
}

func (l latency) overload() string {
	switch {
	case l.Failed > 0:
		return fmt.Sprintf("(overloaded: %d of %d failed)", l.Failed, l.Requests)
	case l.Overloaded:
		return "(overloaded)"
	}
	return ""
}

// delayAccuracy renders the error and the cost of the added delays.
func (r results) delayAccuracy() string {
	var b strings.Builder
	for _, name := range []string{kvorumName, etcdName} {
		var p50, p99, cores, generator []float64
		for _, c := range r.Cells {
			for _, d := range c.Systems[name].Delays {
				p50, p99 = append(p50, millis(d.LateP50)), append(p99, millis(d.LateP99))
				cores = append(cores, c.Systems[name].DelayCores)
				generator = append(generator, c.Systems[name].GeneratorCores)
			}
		}
		if len(cores) > 0 {
			text := func(runs []float64) string {
				return spreadOf(runs, func(f float64) float64 { return f }).cell("%.2f")
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", name, text(p50), text(p99),
				text(cores), text(generator))
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "\nThe added delays last slightly longer than configured, and take CPU time. Each " +
		"value is the median\n(minimum to maximum) of all runs with a delay.\n\n" +
		"| System | Excess p50, ms | Excess p99, ms | Cores for delays | Cores for load |\n" +
		"|---|--:|--:|--:|--:|\n" + b.String()
}
