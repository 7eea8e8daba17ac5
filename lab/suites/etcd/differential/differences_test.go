package differential

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/lab/harness/programs"
)

// differencesFile lists the accepted differences from etcd and their reasons.
const differencesFile = "docs/reference/etcd-compatibility.md"

// differenceRow matches a row of its table: a backquoted name, the difference and the reason.
var differenceRow = regexp.MustCompile("(?m)^\\| `([a-z0-9-]+)` \\|([^|]*)\\|([^|]*)\\|\\s*$")

var differences = sync.OnceValues(readDifferences)

func readDifferences() (map[string]string, error) {
	repo, err := programs.FindRepo()
	if err != nil {
		return nil, err
	}
	doc, err := os.ReadFile(filepath.Join(repo, differencesFile))
	if err != nil {
		return nil, err
	}
	return parseDifferences(string(doc)), nil
}

// parseDifferences returns the reason of each named difference.
func parseDifferences(doc string) map[string]string {
	out := map[string]string{}
	for _, m := range differenceRow.FindAllStringSubmatch(doc, -1) {
		out[m[1]] = strings.TrimSpace(m[3])
	}
	return out
}

// knownDifference returns the reason given for a difference, or "" when the
// document does not list it.
func knownDifference(name string) string {
	known, err := differences()
	if err != nil {
		return ""
	}
	return known[name]
}

// announced matches the difference names that the scripts use.
var announced = regexp.MustCompile(`(?m)(?:expectDifference\("|^differs )([a-z0-9-]+)`)

// TestDifferencesAreListedAndUsed checks that the scripts and the document name the same
// differences, and that each has a reason.
func TestDifferencesAreListedAndUsed(t *testing.T) {
	known, err := differences()
	if err != nil {
		t.Fatal(err)
	}
	used := map[string]bool{}
	for _, pattern := range []string{"*_test.go", "testdata/*/*.txt"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range announced.FindAllStringSubmatch(string(text), -1) {
				used[m[1]] = true
				if known[m[1]] == "" {
					t.Errorf("%s expects the difference %q, which %s does not list with a reason",
						file, m[1], differencesFile)
				}
			}
		}
	}
	for name := range known {
		if !used[name] {
			t.Errorf("%s lists the difference %q, which no script expects", differencesFile, name)
		}
	}
}
