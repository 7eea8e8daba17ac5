package repolint

import (
	"path"
	"slices"
	"strings"
	"testing"
)

const manualIndex = "docs/README.md"

// operatorPath returns the pages that the manual's index lists for installing, operating and
// recovering a cluster.
func operatorPath(t *testing.T) []string {
	t.Helper()
	index := readFile(t, manualIndex)
	var pages []string
	for _, heading := range []string{"Install", "Operate", "Recover"} {
		_, section, _ := strings.Cut(index, "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		links := link.FindAllStringSubmatch(section, -1)
		if len(links) == 0 {
			t.Fatalf("%s lists no pages under %q", manualIndex, heading)
		}
		for _, match := range links {
			file, _, _ := strings.Cut(match[1], "#")
			pages = append(pages, path.Join(path.Dir(manualIndex), file))
		}
	}
	slices.Sort(pages)
	return slices.Compact(pages)
}

// TestOperatorPathIsComplete checks that the index lists every page for operators.
func TestOperatorPathIsComplete(t *testing.T) {
	pages := operatorPath(t)
	for _, p := range files(t, ".md") {
		if strings.HasPrefix(p, "docs/operations/") && !slices.Contains(pages, p) {
			t.Errorf("%s does not list %s under Install, Operate or Recover", manualIndex, p)
		}
	}
}
