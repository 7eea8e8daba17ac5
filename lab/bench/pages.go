package main

import (
	"fmt"
	"slices"
	"strings"
)

// This file renders the headline results for the README and the performance page.

const (
	performancePage = "docs/concepts/performance.md"
	proseColumns    = 100
)

// ratiosOfRuns divides each of Kvorum's runs by the run of etcd that alternated with it.
func (l line) ratiosOfRuns() (ratios []float64) {
	for i, value := range l.Values[kvorumName] {
		ratios = append(ratios, value/l.Values[etcdName][i])
	}
	return ratios
}

// wins reports whether Kvorum's value is better than etcd's.
func (l line) wins() bool {
	ratio, _ := l.ratio()
	if l.Metric == rateMetric {
		return ratio > 1
	}
	return ratio < 1
}

// headlineSections returns the generated parts of the pages.
func (r results) headlineSections() []section {
	lines := slices.Clone(r.Lines)
	sortByPart(lines)
	return []section{
		{"README.md", marksNamed("claims"), r.claims()},
		{performancePage, marksNamed("summary"), r.sources(lines) + r.table(lines)},
	}
}

// setup describes the measurements of a commit in full.
func (r results) setup(commit string) string {
	f := r.Origins[commit]
	text := fmt.Sprintf("Kvorum %s at commit %s and etcd %s were measured on %s: %s, %d cores, "+
		"%d MiB, Linux %s, %s, %s. A synced 4 KiB write took %.0f µs.", f.Version, commit, f.Etcd,
		f.Date, f.CPU, f.Cores, f.MemoryMiB, f.Kernel, f.FileSystem, f.Go, f.Sync.Seconds()*1e6)
	if f.APIServer != "" {
		text += " The API server was kube-apiserver " + f.APIServer + "."
	}
	return text + f.throttling()
}

// throttling returns a sentence that follows a description, if the disk distorted any run.
func (f facts) throttling() string {
	if f.ThrottledRuns == 0 {
		return ""
	}
	return fmt.Sprintf(" **Runs on a throttled disk: %d.**", f.ThrottledRuns)
}

// sources renders a paragraph for each commit of the lines.
func (r results) sources(lines []line) (text string) {
	for _, commit := range commitsOf(lines) {
		text += wrap(r.setup(commit), "") + "\n"
	}
	return text
}

// table renders lines with the range of the runs. A ratio is bold unless Kvorum wins.
// If the lines mix commits, each row names its own.
func (r results) table(lines []line) string {
	if len(lines) == 0 {
		return ""
	}
	mixed := len(commitsOf(lines)) > 1
	text := "| Workload | Metric | Kvorum | etcd | Ratio |\n|---|---|--:|--:|--:|\n"
	if mixed {
		text = "| Workload | Metric | Kvorum | etcd | Ratio | Version and commit |\n" +
			"|---|---|--:|--:|--:|---|\n"
	}
	for i, l := range lines {
		condition := l.Condition
		if i > 0 && lines[i-1].Condition == condition {
			condition = ""
		}
		cells := []string{
			condition, l.Metric, l.value(kvorumName, true), l.value(etcdName, true),
			l.ratioCell(),
		}
		if mixed {
			cells = append(cells, r.Origins[l.Commit].Version+", "+l.Commit)
		}
		text += "| " + strings.Join(cells, " | ") + " |\n"
	}
	return text
}

func (l line) ratioCell() string {
	ratio, known := l.ratio()
	switch {
	case !known:
		return ""
	case l.wins():
		return fmt.Sprintf("%.2f×", ratio)
	}
	return fmt.Sprintf("**%.2f×**", ratio)
}

// wrap breaks a paragraph into lines of at most proseColumns. indent starts each further line.
func wrap(paragraph, indent string) (text string) {
	words := strings.Fields(paragraph)
	current := words[0]
	for _, word := range words[1:] {
		if len([]rune(current+" "+word)) > proseColumns {
			text += current + "\n"
			current = indent + word
		} else {
			current += " " + word
		}
	}
	return text + current + "\n"
}

// withCommas separates the thousands of a formatted number.
func withCommas(number string) string {
	digits := len(number) - len(strings.TrimLeft(number, "0123456789"))
	for at := digits - 3; at > 0; at -= 3 {
		number = number[:at] + "," + number[at:]
	}
	return number
}
