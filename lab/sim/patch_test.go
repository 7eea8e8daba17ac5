package sim

import (
	"os/exec"
	"path"
	"testing"

	"github.com/kvorum/kvorum/lab/mutants/sourcepatch"
)

// patch is a sourcepatch.Patch without the name of its mutant.
type patch struct{ file, old, new string }

// moduleRoot is the module's root, relative to this package.
const moduleRoot = "../.."

// TestPatchesApply catches an edit of the product that would otherwise break only the long runs.
func TestPatchesApply(t *testing.T) { sourcepatch.Apply(t, moduleRoot, allPatches()) }

func allPatches() (all []sourcepatch.Patch) {
	add := func(mutant string, p patch) {
		all = append(all, sourcepatch.Patch{Mutant: mutant, File: p.file, Old: p.old, New: p.new})
	}
	for _, m := range sourceMutants {
		add(m.name, patch{path.Join("internal/raft/driver", m.file), m.old, m.new})
	}
	for _, b := range upstreamBugs {
		for _, p := range b.patches {
			add(b.name, p)
		}
	}
	return all
}

// buildMutants builds this package's test binary, which can act as a worker, with all patches.
func buildMutants(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("SKIPPED: there is no go command to build the mutants with")
	}
	return sourcepatch.Build(t, moduleRoot, allPatches())
}
