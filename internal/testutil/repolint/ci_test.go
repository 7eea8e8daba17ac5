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

// makeCommand matches a make command in a code span, a quotation or a line of a script.
var makeCommand = regexp.MustCompile("(?m)(?:[`\"]|^(?:    |\t| *- run: ))make ([a-z][a-z0-9-]+)" +
	"(?:[`\"]|$| +[#A-Z])")

func TestMentionedMakeTargetsExist(t *testing.T) {
	makefile := readFile(t, "Makefile")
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
			}
		}
	}
	if count == 0 {
		t.Error("found no make commands: the test does not see the documents")
	}
}
