package repolint

import (
	"regexp"
	"strings"
	"testing"
)

// TestQuarantineEntries checks that every quarantined test exists, has a reason, and is not the
// proof of an invariant.
func TestQuarantineEntries(t *testing.T) {
	var source strings.Builder
	for _, p := range files(t, "_test.go") {
		source.WriteString(readFile(t, p))
	}
	invariants := readFile(t, "docs/internals/invariants.md")
	for line := range strings.Lines(readFile(t, ".ci/quarantine")) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 || strings.HasPrefix(line, "#"):
		case len(fields) == 1:
			t.Errorf(".ci/quarantine: %s has no reason", fields[0])
		case !strings.Contains(source.String(), "\nfunc "+fields[0]+"("):
			t.Errorf(".ci/quarantine: there is no test %s", fields[0])
		case strings.Contains(invariants, "`"+fields[0]+"`"):
			t.Errorf(".ci/quarantine: %s proves an invariant and must not be retried", fields[0])
		}
	}
}

// makeCommand matches a make command in a code span, a quotation or a line of a script. Its groups
// are the target and the names of suites.
var makeCommand = regexp.MustCompile("(?m)(?:[`\"]|^(?:    |\t| *- run: ))make ([a-z][a-z0-9-]+)" +
	"(?:[`\"]|$| NAME=([a-z0-9,-]+)| +[#A-Z])")

// suiteRow matches the start of a row of suites. Its groups are the description and the name.
var suiteRow = regexp.MustCompile(`(?m)^(## .*\n)?(?:define )?suite\.([a-z0-9-]+)`)

// TestSuitesAreDescribed checks the rows that "make suite" lists.
func TestSuitesAreDescribed(t *testing.T) {
	for _, row := range suiteRow.FindAllStringSubmatch(readFile(t, "lab/suites.mk"), -1) {
		if row[1] == "" {
			t.Errorf("lab/suites.mk: %s has no description", row[2])
		}
	}
}

func TestMentionedMakeTargetsExist(t *testing.T) {
	makefile := readFile(t, "Makefile")
	suites := make(map[string]bool)
	for _, row := range suiteRow.FindAllStringSubmatch(readFile(t, "lab/suites.mk"), -1) {
		suites[row[2]] = true
	}
	count := 0
	for _, suffix := range []string{".md", ".yml", ".yaml", ".go", ".js"} {
		for _, p := range files(t, suffix) {
			text := readFile(t, p)
			if !strings.Contains(text, "make ") { // much faster than the expression
				continue
			}
			for _, match := range makeCommand.FindAllStringSubmatch(text, -1) {
				count++
				if !strings.Contains(makefile, "\n"+match[1]+":") {
					t.Errorf("%s: the Makefile has no target %s", p, match[1])
				}
				for name := range strings.SplitSeq(match[2], ",") {
					if match[1] == "suite" && name != "" && !suites[name] {
						t.Errorf("%s: lab/suites.mk has no row %s", p, name)
					}
				}
			}
		}
	}
	if count == 0 {
		t.Error("found no make commands: the test does not see the documents")
	}
}
