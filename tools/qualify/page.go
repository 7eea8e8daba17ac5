package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/text/language"
	"golang.org/x/text/message"
)

const (
	pageFile    = "docs/concepts/verification.md"
	beginMarker = "<!-- qualification: begin -->\n"
	endMarker   = "<!-- qualification: end -->\n"
)

// generatePage returns the verification page with the record between its markers.
func (c checkout) generatePage(r *record, all []step) (string, error) {
	page, err := os.ReadFile(c.path(pageFile))
	if err != nil {
		return "", err
	}
	before, rest, _ := strings.Cut(string(page), beginMarker)
	_, after, found := strings.Cut(rest, endMarker)
	if !found {
		return "", fmt.Errorf("%s lacks the line %q or %q", pageFile, beginMarker, endMarker)
	}
	return before + beginMarker + r.describe(all) + endMarker + after, nil
}

// describe returns the results as Markdown. The commits and the fixes stay in the record.
func (r *record) describe(all []step) string {
	if r.Commit == "" {
		return "No commit has been qualified yet.\n"
	}
	var b strings.Builder
	if machines := r.machines(); machines != "" {
		fmt.Fprintf(&b, "The suites ran on %s.\n\n", machines)
	}
	b.WriteString("| Suite | Result | Extent | Minutes |\n|---|---|---|--:|\n")
	for len(all) > 0 {
		parts := 1
		for parts < len(all) && all[parts].suite == all[0].suite {
			parts++
		}
		b.WriteString(r.row(all[:parts]))
		all = all[parts:]
	}
	return b.String()
}

func (r *record) machines() string {
	var machines []string
	for _, res := range r.Steps {
		machines = append(machines, res.Machine)
	}
	slices.Sort(machines)
	return strings.Join(slices.Compact(machines), " and ")
}

// row combines the steps of one suite. It has the worst of their verdicts.
func (r *record) row(parts []step) string {
	var worst verdict
	ran := 0
	counts, seconds := make(map[string]int), 0
	for _, s := range parts {
		v := r.verdict(s)
		if v.kind > worst.kind {
			worst = v
		}
		if v.kind == notRun {
			continue
		}
		res := r.Steps[s.name]
		ran++
		seconds += res.Seconds
		for unit, n := range res.Counts {
			counts[unit] += n
		}
	}
	if ran == 0 {
		return fmt.Sprintf("| %s | Not run | | |\n", parts[0].suite)
	}
	outcome := worst.String()
	if worst.kind == notRun {
		outcome = fmt.Sprintf("incomplete: %d of %d parts passed", ran, len(parts))
	}
	var extent []string
	for _, m := range parts[0].measures {
		extent = append(extent, message.NewPrinter(language.English).Sprintf("%d %s",
			counts[m.unit], m.unit))
	}
	return fmt.Sprintf("| %s | %s | %s | %d |\n", parts[0].suite,
		cell(strings.ToUpper(outcome[:1])+outcome[1:]), strings.Join(extent, ", "),
		(seconds+59)/60)
}

func cell(text string) string { return strings.ReplaceAll(text, "|", `\|`) }
