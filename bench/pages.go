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

// figure selects a result for the performance page.
type figure struct {
	// An empty metric selects all results of the part.
	part, metric string
	inREADME     bool
	// claim, if set, is a bullet of the README's introduction, with verbs for Kvorum's value and
	// etcd's. If Kvorum is not better, the figure goes into the README's table instead.
	claim string
}

// figures lists the results in the order of the pages. Of two that match a line, the first counts.
var figures = []figure{
	{part: apiServerName, metric: apiPauseMetric, inREADME: true,
		claim: "**Faster failover.** When the leader's process is killed, Kubernetes' writes " +
			"pause for %s ms instead of %s ms. After a power loss, both systems wait for the " +
			"election timeout."},
	{part: apiServerName, metric: apiListMetric, inREADME: true,
		claim: "**Faster Kubernetes reads.** A small consistent list takes %s ms instead of " +
			"%s ms."},
	{part: apiServerName, metric: apiGetMetric},
	{part: apiServerName, metric: apiCreateMetric},
	{part: apiServerName, metric: apiEventMetric},
	{part: toolPutName, metric: rateMetric, inREADME: true,
		claim: "**More throughput.** With 1,000 clients, etcd's `benchmark put` makes %s durable " +
			"puts a second instead of %s."},
	{part: toolPutName},
	{part: latencyName, metric: p50Metric, inREADME: true},
	{part: latencyName, metric: p99Metric},
	{part: compactionsName, metric: p50Metric, inREADME: true},
	{part: compactionsName},
	{part: listsName, inREADME: true},
	{part: uncachedName, inREADME: true},
	{part: lightName, inREADME: true},
	{part: manyKeysName, metric: manyKeysRestartMetric, inREADME: true},
	{part: manyKeysName, metric: manyKeysPeakMetric, inREADME: true},
	{part: manyKeysName, metric: manyKeysGetP99Metric, inREADME: true},
	{part: manyKeysName},
	{part: manyCoresName, metric: manyCoresMetric, inREADME: true},
	{part: manyCoresName},
}

func (f figure) matches(l line) bool {
	return f.part == l.Part && (f.metric == "" || f.metric == l.Metric)
}

// figureOf returns the figure that selects a line.
func figureOf(l line) (figure, bool) {
	i := slices.IndexFunc(figures, func(f figure) bool { return f.matches(l) })
	if i < 0 {
		return figure{}, false
	}
	return figures[i], true
}

// shownLines returns the figures that were measured on both systems, in the order of the parts.
func (r results) shownLines() []line {
	shown := slices.DeleteFunc(r.allLines(), func(l line) bool {
		_, selected := figureOf(l)
		_, measured := l.ratio()
		return !selected || !measured
	})
	sortByPart(shown, headlineParts())
	return shown
}

// wins reports whether Kvorum's value is better than etcd's.
func (l line) wins() bool {
	ratio, _ := l.ratio()
	if l.Metric == rateMetric {
		return ratio > 1
	}
	return ratio < 1
}

// readmeLines divides the README's figures between its introduction and its table.
func (r results) readmeLines() (claims, table []line) {
	for _, l := range r.shownLines() {
		f, _ := figureOf(l)
		if f.claim != "" && l.wins() {
			claims = append(claims, l)
		} else if f.inREADME {
			table = append(table, l)
		}
	}
	return claims, table
}

// headlineSections returns the generated parts of the pages.
func (r results) headlineSections() []section {
	claims, table := r.readmeLines()
	shown := r.shownLines()
	return []section{
		{"README.md", marksNamed("claims"), r.claims(claims)},
		{"README.md", marksNamed("headline"), r.sources(table, r.brief) + r.table(table, false)},
		{performancePage, marksNamed("summary"), r.sources(shown, r.setup) + r.table(shown, false)},
		{"bench/RESULTS.md", marksNamed("headline"),
			r.sources(r.allLines(), r.setup) + r.table(r.allLines(), true)},
	}
}

// claims renders the bullets of the README's introduction.
func (r results) claims(lines []line) string {
	if len(lines) == 0 {
		return ""
	}
	commits := commitsOf(lines)
	intro := "[Measured](" + performancePage + ") against etcd"
	if len(commits) == 1 {
		intro += ", with " + r.build(commits[0])
	}
	text := wrap(intro+":", "") + "\n"
	for _, l := range lines {
		f, _ := figureOf(l)
		bullet := fmt.Sprintf("- "+f.claim, withCommas(l.value(kvorumName, false)),
			withCommas(l.value(etcdName, false)))
		if len(commits) > 1 {
			bullet += " Measured with " + r.build(l.Commit) + "."
		}
		text += wrap(bullet, "  ")
	}
	return text
}

func (r results) build(commit string) string {
	return fmt.Sprintf("Kvorum %s at commit %s", r.Origins[commit].Version, commit)
}

// brief describes the measurements of a commit in the README.
func (r results) brief(commit string) string {
	f := r.Origins[commit]
	return fmt.Sprintf("%s and etcd %s ran on one machine with %d cores, together with the load "+
		"generator, and with fsync on.%s", r.build(commit), f.Etcd, f.Cores, f.throttling())
}

// setup describes the measurements of a commit in full.
func (r results) setup(commit string) string {
	f := r.Origins[commit]
	text := fmt.Sprintf("%s and etcd %s were measured on %s: %s, %d cores, %d MiB, Linux %s, %s, "+
		"%s. A synced 4 KiB write took %.0f µs.", r.build(commit), f.Etcd, f.Date, f.CPU, f.Cores,
		f.MemoryMiB, f.Kernel, f.FileSystem, f.Go, f.Sync.Seconds()*1e6)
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
func (r results) sources(lines []line, describe func(commit string) string) (text string) {
	for _, commit := range commitsOf(lines) {
		text += wrap(describe(commit), "") + "\n"
	}
	return text
}

// table renders lines, optionally with the range of the runs. A ratio is bold unless Kvorum wins.
// If the lines mix commits, each row names its own.
func (r results) table(lines []line, ranges bool) string {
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
			condition, l.Metric, l.value(kvorumName, ranges), l.value(etcdName, ranges),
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
