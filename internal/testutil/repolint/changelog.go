package repolint

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// NewestRelease selects the first section, whose heading changes when it is released.
const NewestRelease = ""

// UpgradeSteps returns the text under "Before you upgrade" in a release's section, as one line.
func UpgradeSteps(t testing.TB, repository, release string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(repository, "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(data), "\n## "+release)
	text, _, _ = strings.Cut(text, "\n## ")
	_, text, _ = strings.Cut(text, "\n### Before you upgrade")
	text, _, _ = strings.Cut(text, "\n### ")
	return strings.Join(strings.Fields(text), " ")
}
