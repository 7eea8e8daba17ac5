package repolint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestInvariantsNameTheirTests checks docs/internals/invariants.md against the tests and mutants in
// the source.
func TestInvariantsNameTheirTests(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "internals", "invariants.md"))
	if err != nil {
		t.Fatal(err)
	}
	tests, mutants := make(map[string]bool), ""
	for _, f := range parseFiles(t, files(t, ".go")) {
		text, err := os.ReadFile(filepath.Join(root, f.path))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^func (Test\w+)\(`).FindAllSubmatch(text, -1) {
			tests[string(m[1])] = true
		}
	}
	lists, _ := filepath.Glob(filepath.Join(root, "lab", "mutants", "patches", "*.txt"))
	for _, list := range lists {
		text, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		mutants += string(text)
	}
	named := make(map[string]bool)
	for _, m := range regexp.MustCompile("`([A-Za-z0-9-]+)`").FindAllStringSubmatch(string(page),
		-1) {
		name := m[1]
		named[name] = true
		if !tests[name] && !strings.Contains(mutants, "\nmutant: "+name+"\n") {
			t.Errorf("docs/internals/invariants.md names %s, which is neither a test nor a mutant",
				name)
		}
	}
	for name := range tests {
		if regexp.MustCompile(`^TestR\d`).MatchString(name) {
			t.Errorf("name %s for what it checks, and list it in invariants.md", name)
		}
	}
	if len(named) < 20 {
		t.Errorf("only %d tests and mutants are named", len(named))
	}
}
