package sim

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// sourceMutant is a deliberate bug that is patched into the source of package driver or core, where
// there is no boundary at which a mutant could be injected. file is relative to package driver.
type sourceMutant struct {
	name, rule, bug string
	file, old, new  string
	seeds           int // number of seeds within which it must be caught
}

var sourceMutants = []sourceMutant{
	{
		name: "early-cut", rule: "R3", bug: "the log is truncated beyond the state machine's durable index",
		file: "writer.go", old: "cut = min(cut, durable+1, uint64", new: "cut = min(cut, uint64",
		seeds: 300,
	},
	{
		name: "overtaking-apply", rule: "R10",
		bug:  "the loop applies an entry inline while the applier still has earlier ones",
		file: "loop.go", old: "if l.applying == 0 && isSmall(a) {", new: "if isSmall(a) {",
		seeds: 300,
	},
	{
		name: "stray-notice", rule: "R24", bug: "a commit notification is sent to the wrong member",
		file: "notices.go", old: "l.outgoing.add(h.to, h.message)",
		new: "l.outgoing.add(l.notices.held[0].to, h.message)", seeds: 300,
	},
	{
		name: "endless-wait", rule: "R22", bug: "a batch that waits for more requests is never proposed",
		file: "window.go", old: "		return w.due.IsZero()\n", new: "		return false\n",
		seeds: 300,
	},
	{
		name: "leader-commit-read", rule: "R33", seeds: 300,
		bug:  "the leader's own read index omits entries that a follower committed early",
		file: "../../../replica/core/reads.go",
		old:  "r.attempt, c.readIndex(now.Term, 0)", new: "r.attempt, 0",
	},
	{
		name: "changing-report", rule: "R32", seeds: 300,
		bug:  "the leader reports its durable index during a configuration change",
		file: "../../../replica/core/earlycommit.go",
		old:  "c.acceptsChange() && ", new: "",
	},
	{
		name: "taken-back", rule: "R22",
		bug:  "a caller that times out is notified that a proposed request was not proposed",
		file: "proposals.go", old: "		b.taken = true\n", new: "", seeds: 300,
	},
}

// TestSourceMutants builds the test binary with each bug, and checks that the bug is caught.
func TestSourceMutants(t *testing.T) {
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("SKIPPED: there is no go command to build the mutants with")
	}
	for _, m := range sourceMutants {
		t.Run(m.name, func(t *testing.T) {
			binary := buildMutant(t, m)
			o := Options{Seed: 1, Count: m.seeds, Worker: []string{binary}, Workers: 2}
			r := mustRun(t, o)
			if len(r.Violations) == 0 {
				t.Fatalf("%s: not caught in %d seeds", m.bug, r.Runs)
			}
			v := r.Violations[0]
			t.Logf("%s: caught by seed %d: %.200s", m.bug, v.Seed, v.Violation)
		})
	}
}

// buildMutant builds this package's test binary, which can act as a worker, with m's bug.
func buildMutant(t *testing.T, m sourceMutant) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("..", "..", "raft", "driver", m.file))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), m.old); n != 1 {
		t.Fatalf("%s has %q %d times, want it once", path, m.old, n)
	}
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {path: changed}})
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, changed, strings.Replace(string(text), m.old, m.new, 1))
	mustWrite(t, overlay, string(list))
	binary := filepath.Join(dir, "sim.test")
	out, err := exec.Command("go", "test", "-c", "-overlay", overlay, "-o", binary,
		".").CombinedOutput()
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
