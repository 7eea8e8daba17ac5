package mutants

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Variable is the environment variable that selects a mutant in a patched program.
const Variable = "KVORUM_TEST_MUTANT"

// selectorFile is the file that each patched package gains. The linker can set builtInMutant, for a
// program whose environment belongs to someone else.
const (
	selectorFile   = "selectedmutant.go"
	selectorSource = `package %s
import ("cmp"; "os")
var builtInMutant string
var selectedMutant = cmp.Or(builtInMutant, os.Getenv(%q))
`
)

// patch replaces the lines old with the lines new. Both can begin and end within a line of file,
// which is relative to the repository's root.
type patch struct {
	file     string
	old, new []string
}

// applyPatches returns the files that the mutants change or add, by their path relative to root.
func applyPatches(root string, all []Mutant) (sources map[string]string, err error) {
	sources = map[string]string{}
	for _, m := range all {
		for _, p := range m.patches {
			if sources[p.file] == "" {
				text, err := os.ReadFile(filepath.Join(root, p.file))
				if err != nil {
					return nil, fmt.Errorf("mutant %s: %w", m.Name, err)
				}
				sources[p.file] = string(text)
			}
			old := strings.Join(p.old, "\n")
			if n := strings.Count(sources[p.file], old); n != 1 {
				return nil, fmt.Errorf("mutant %s: %s contains %q %d times instead of once: "+
					"update the patch in lab/mutants/patches to match the code",
					m.Name, p.file, old, n)
			}
			condition := fmt.Sprintf("(selectedMutant == %q)", m.selector)
			guarded := strings.ReplaceAll(strings.Join(p.new, "\n"), "BUG", condition)
			sources[p.file] = strings.Replace(sources[p.file], old, guarded, 1)
			pkg := path.Dir(p.file)
			selector := fmt.Sprintf(selectorSource, path.Base(pkg), Variable)
			sources[path.Join(pkg, selectorFile)] = selector
		}
	}
	return sources, nil
}
