package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// sourceMutant is a deliberate bug that is patched into the source of package driver or core, where
// there is no boundary at which a mutant could be injected. file is relative to package driver.
// All source mutants share one binary: in new, BUG stands for a condition that is true only while
// this mutant is selected, and new must otherwise behave like old.
type sourceMutant struct {
	name, rule, bug string
	file, old, new  string
	seeds           int // number of seeds within which it must be caught
}

var sourceMutants = []sourceMutant{
	{
		name: "early-cut", rule: "R3", bug: "the log is truncated beyond the state machine's durable index",
		file: "writer.go", old: "cut = min(cut, durable+1, uint64",
		new: "if !BUG { cut = min(cut, durable+1) }; cut = min(cut, uint64", seeds: 300,
	},
	{
		name: "overtaking-apply", rule: "R10",
		bug:  "the loop applies an entry inline while the applier still has earlier ones",
		file: "loop.go", old: "if l.applying == 0 && isSmall(a) {",
		new: "if (BUG || l.applying == 0) && isSmall(a) {", seeds: 300,
	},
	{
		name: "stray-notice", rule: "R24", bug: "a commit notification is sent to the wrong member",
		file: "notices.go", old: "l.outgoing.add(h.to, h.message)",
		new:   "if BUG { h.to = l.notices.held[0].to }; l.outgoing.add(h.to, h.message)",
		seeds: 300,
	},
	{
		name: "endless-wait", rule: "R22", bug: "a batch that waits for more requests is never proposed",
		file: "window.go", old: "		return w.due.IsZero()\n",
		new: "		return !BUG && w.due.IsZero()\n", seeds: 300,
	},
	{
		name: "leader-commit-read", rule: "R33", seeds: 300,
		bug:  "the leader's own read index omits entries that a follower committed early",
		file: "../../../replica/core/reads.go",
		old:  "r.attempt, c.readIndex(now.Term, 0)",
		new:  "r.attempt, c.readIndex(now.Term, 0); if BUG { r.inflight[i].index = 0 }",
	},
	{
		name: "changing-report", rule: "R32", seeds: 300,
		bug:  "the leader reports its durable index during a configuration change",
		file: "../../../replica/core/earlycommit.go",
		old:  "c.acceptsChange() && ", new: "(BUG || c.acceptsChange()) && ",
	},
	{
		name: "taken-back", rule: "R22",
		bug:  "a caller that times out is notified that a proposed request was not proposed",
		file: "proposals.go", old: "		b.taken = true\n",
		new: "		if !BUG { b.taken = true }\n", seeds: 300,
	},
}

// mutantVariable is the environment variable that selects a source mutant in a patched binary.
const mutantVariable = "KVORUM_SIM_TEST_MUTANT"

// TestSourceMutants builds the test binary with the bugs, and checks that each bug is caught.
func TestSourceMutants(t *testing.T) {
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("SKIPPED: there is no go command to build the mutants with")
	}
	patched := Options{Seed: 1, Count: 10, Worker: []string{buildMutants(t)}, Workers: 2}
	got, want := mustRun(t, patched), mustRun(t, Options{Seed: 1, Count: patched.Count})
	if got.Trace != want.Trace {
		t.Fatal("the patches change the runs although no mutant is selected")
	}
	for _, m := range sourceMutants {
		t.Run(m.name, func(t *testing.T) {
			t.Setenv(mutantVariable, m.name) // inherited by the workers
			o := patched
			o.Count = m.seeds
			mustCatch(t, m.name, m.bug, o)
		})
	}
}

// buildMutants builds this package's test binary, which can act as a worker, with all patches.
func buildMutants(t *testing.T) string {
	t.Helper()
	sources := map[string]string{} // by absolute path
	for _, m := range sourceMutants {
		path, err := filepath.Abs(filepath.Join("..", "..", "raft", "driver", m.file))
		if err != nil {
			t.Fatal(err)
		}
		if sources[path] == "" {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			sources[path] = string(text)
		}
		if n := strings.Count(sources[path], m.old); n != 1 {
			t.Fatalf("%s has %q %d times, want it once", path, m.old, n)
		}
		patch := strings.ReplaceAll(m.new, "BUG", fmt.Sprintf("(selectedMutant == %q)", m.name))
		sources[path] = strings.Replace(sources[path], m.old, patch, 1)
		pkg := filepath.Dir(path)
		sources[filepath.Join(pkg, "selectedmutant.go")] = fmt.Sprintf(
			"package %s; import \"os\"; var selectedMutant = os.Getenv(%q)",
			filepath.Base(pkg), mutantVariable)
	}
	dir := t.TempDir()
	replace := map[string]string{}
	for path, text := range sources {
		replace[path] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		mustWrite(t, replace[path], text)
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "sim.test")
	mustWrite(t, overlay, string(list))
	out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay,
		"-o", binary, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	return binary
}

func mustWrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
