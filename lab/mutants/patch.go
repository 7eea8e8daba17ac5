package sourcepatch

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Variable is the environment variable that selects a mutant in a patched binary.
const Variable = "KVORUM_TEST_MUTANT"

// Patch replaces Old, which must occur once in File, with New. File is relative to the module's
// root. In New, BUG stands for a condition that is true only while Mutant is selected. Otherwise,
// New must behave like Old.
type Patch struct{ Mutant, File, Old, New string }

// Apply returns the files that the patches change or add, by absolute path. It fails the test if a
// patch no longer matches the source. root is the module's root.
func Apply(t *testing.T, root string, patches []Patch) map[string]string {
	t.Helper()
	root, err := filepath.Abs(root)
	check(t, err)
	sources := map[string]string{}
	for _, p := range patches {
		file := filepath.Join(root, filepath.FromSlash(p.File))
		if sources[file] == "" {
			text, err := os.ReadFile(file)
			check(t, err)
			sources[file] = string(text)
		}
		if n := strings.Count(sources[file], p.Old); n != 1 {
			t.Errorf("%s: %s contains %q %d times, want once: update the patch to match the code",
				p.Mutant, p.File, p.Old, n)
			continue
		}
		guarded := strings.ReplaceAll(p.New, "BUG", fmt.Sprintf("(selectedMutant == %q)", p.Mutant))
		sources[file] = strings.Replace(sources[file], p.Old, guarded, 1)
		pkg := filepath.Dir(file)
		sources[filepath.Join(pkg, "selectedmutant.go")] = fmt.Sprintf(
			"package %s; import \"os\"; var selectedMutant = os.Getenv(%q)",
			filepath.Base(pkg), Variable)
	}
	if t.Failed() {
		t.FailNow()
	}
	return sources
}

// Build builds the test binary of the current package with all patches, and returns its path.
func Build(t *testing.T, root string, patches []Patch) string {
	t.Helper()
	dir := t.TempDir()
	replace := map[string]string{}
	for file, text := range Apply(t, root, patches) {
		replace[file] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		check(t, os.WriteFile(replace[file], []byte(text), 0o600))
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	check(t, err)
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "mutants.test")
	check(t, os.WriteFile(overlay, list, 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s -w",
		"-overlay", overlay, "-o", binary, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	return binary
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
