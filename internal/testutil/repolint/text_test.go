package repolint

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// machinePath matches the start of a machine-specific path. The pattern is concatenated so that it
// does not match this file.
var machinePath = regexp.MustCompile(`(^|[^\w./~-])(/` + `(home|root|Users|work|tmp/b)/|[A-Z]:\\` +
	`Users\\)`)

func TestNoMachineSpecificPaths(t *testing.T) {
	var all []string
	for _, suffix := range []string{
		".go", ".md", ".yaml", ".yml", ".txt", ".sh", "Makefile", ".mk", "run", ".mod",
	} {
		all = append(all, files(t, suffix)...)
	}
	for _, p := range all {
		for i, line := range strings.Split(readFile(t, p), "\n") {
			if !strings.ContainsAny(strings.TrimPrefix(strings.TrimSpace(line), "// "), `/\`) {
				continue // much faster than the expression
			}
			if found := machinePath.FindString(line); found != "" {
				t.Errorf("%s:%d: %q is a machine-specific path: %s", p, i+1, found,
					strings.TrimSpace(line))
			}
		}
	}
}

// citedPage matches the path of a page, and citedTitle a quoted title, which no check could follow.
var (
	citedPage  = regexp.MustCompile(`\bdocs/[a-z/-]+\.md`)
	citedTitle = regexp.MustCompile(`" in the (manual|documentation)`)
)

func TestMessagesCiteExistingPages(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.isTest() {
			continue
		}
		text := readFile(t, f.path)
		if citedTitle.MatchString(text) {
			t.Errorf("%s cites a page by its title: use its path", f.path)
		}
		for _, page := range citedPage.FindAllString(text, -1) {
			if _, err := os.Stat(filepath.Join(root, page)); err != nil {
				t.Errorf("%s cites a missing page: %v", f.path, err)
			}
		}
	}
}

// link matches [text](target) outside of code.
var link = regexp.MustCompile(`\]\(([^)\s]+)\)`)

func TestLinksResolve(t *testing.T) {
	count := 0
	for _, p := range files(t, ".md") {
		for i, line := range strings.Split(withoutCode(readFile(t, p)), "\n") {
			for _, match := range link.FindAllStringSubmatch(line, -1) {
				count++
				if problem := checkLink(t, p, match[1]); problem != "" {
					t.Errorf("%s:%d: link to %s: %s", p, i+1, match[1], problem)
				}
			}
		}
	}
	if count == 0 {
		t.Error("found no links: the test does not see the documents")
	}
}

// withoutCode blanks fenced blocks and keeps the line numbers.
func withoutCode(text string) string {
	lines, inside := strings.Split(text, "\n"), false
	for i, line := range lines {
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if fence || inside {
			lines[i] = ""
		}
		if fence {
			inside = !inside
		}
	}
	return strings.Join(lines, "\n")
}

func checkLink(t *testing.T, from, target string) string {
	if strings.Contains(target, "://") || strings.HasPrefix(target, "mailto:") {
		return ""
	}
	file, anchor, _ := strings.Cut(target, "#")
	if file == "" {
		file = path.Base(from)
	}
	file = path.Join(path.Dir(from), file)
	if _, err := os.Stat(filepath.Join(root, file)); err != nil {
		return "no such file"
	}
	if anchor != "" && !hasAnchor(readFile(t, file), anchor) {
		return "the file has no such heading"
	}
	return ""
}

var notInAnchor = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// hasAnchor reports whether GitHub generates anchor for a heading of the document.
func hasAnchor(text, anchor string) bool {
	for line := range strings.Lines(text) {
		if heading, ok := strings.CutPrefix(strings.TrimLeft(line, "#"), " "); ok &&
			strings.HasPrefix(line, "#") {
			plain := notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(heading)), "")
			made := strings.ReplaceAll(plain, " ", "-")
			if made == anchor {
				return true
			}
		}
	}
	return false
}

// TestEveryFormatIsLinked checks that the index of formats is complete.
func TestEveryFormatIsLinked(t *testing.T) {
	index := readFile(t, "docs/internals/formats/README.md")
	for _, p := range files(t, ".md") {
		if name, ok := strings.CutPrefix(p, "docs/internals/formats/"); ok && name != "README.md" &&
			!strings.Contains(index, "("+name+")") {
			t.Errorf("docs/internals/formats/README.md does not link %s: add a line", p)
		}
	}
}

// TestEveryDecisionIsLinked checks that the index of decision records is complete.
func TestEveryDecisionIsLinked(t *testing.T) {
	index := readFile(t, "docs/internals/decisions/README.md")
	for _, p := range files(t, ".md") {
		if name, ok := strings.CutPrefix(p, "docs/internals/decisions/"); ok && name != "README.md" &&
			!strings.Contains(index, "("+name+")") {
			t.Errorf("docs/internals/decisions/README.md does not link %s: add a line", p)
		}
	}
}

// releaseRow matches a row of the table of releases, and captures the start of its commit.
var releaseRow = regexp.MustCompile(`(?m)^\| \d+\.\d+\.\d+[^|]*\| ([0-9a-f]{7})`)

func TestManualNamesReleasesByVersion(t *testing.T) {
	const table = "docs/reference/versioning.md"
	rows := releaseRow.FindAllStringSubmatch(readFile(t, table), -1)
	if len(rows) == 0 {
		t.Fatalf("%s has no table of releases", table)
	}
	for _, p := range files(t, ".md") {
		if p == table || !strings.HasPrefix(p, "docs/") {
			continue
		}
		text := readFile(t, p)
		for _, row := range rows {
			if strings.Contains(text, row[1]) {
				t.Errorf("%s names a release by its commit %s: use the version number", p, row[1])
			}
		}
	}
}
